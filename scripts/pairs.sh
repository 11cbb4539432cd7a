#!/usr/bin/env bash
# Runs every ordered pair of commands and faults on simulated bridges, with one process for each core. That takes hours.
# It prints each failure at once, and each process ends with its failures grouped by violation.
#   scripts/pairs.sh [--no-build] [PATTERN]    only the pairs whose names match, such as 'delayed:*'
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/lib/setup.sh"

if [ "${1:-}" = --no-build ]; then shift; else
    need_build_packages
    need_packages mariadb-client
    build --product Simulator || die "the build failed"
fi
cores=$(nproc)
seq "$cores" | xargs -P "$cores" -I{} stdbuf -oL "$root/.build/release/Simulator" --pairs "${1:-*}" --slice "{}/$cores"
