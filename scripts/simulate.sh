#!/usr/bin/env bash
# Runs whole clusters, bridges and proxy sessions in one process, on simulated disks and networks, with faults from a seed.
# A failure prints the command that replays it.
#   scripts/simulate.sh --minutes N [--seed S]     seed after seed for N minutes, from S or from a random one
#   scripts/simulate.sh --seeds N [--seed S]       N seeds
#   scripts/simulate.sh --seed S [--only SYSTEM]   one seed, with its trace
#   scripts/simulate.sh --sabotage                 checks that the simulator detects injected bugs; for bridges, see inject-bridge-bugs.sh
#   scripts/simulate.sh --regressions              the seeds and the pairs that once found a bug
#   scripts/simulate.sh --pairs PATTERN            pairs of actions on a bridge, such as 'two:resync@b:*'; all of them: pairs.sh
#   scripts/simulate.sh --pairs NAME --step N      one pair at one step, with its trace; step 0 lists the steps
#   --no-build                                     runs what was built last
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/lib/setup.sh"

[ $# -gt 0 ] || die "usage: scripts/simulate.sh --minutes N [--seed S] | --seed S"
arguments=()
wants_build=yes
for argument in "$@"; do
    if [ "$argument" = --no-build ]; then wants_build=no; else arguments+=("$argument"); fi
done
if [ $wants_build = yes ]; then
    need_build_packages
    need_packages mariadb-client
    build --product Simulator || die "the build failed"
fi
exec "$root/.build/release/Simulator" "${arguments[@]}"
