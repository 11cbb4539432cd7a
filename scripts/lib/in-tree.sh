#!/usr/bin/env bash
# in-tree.sh TREE COMMAND…: `with_tree` of tree.sh as a program, for callers that cannot run a shell function.
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/setup.sh"
# shellcheck source=scripts/lib/tree.sh
. "$root/scripts/lib/tree.sh"
tree=$1
with_tree "${@:2}"
