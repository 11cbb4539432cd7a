#!/usr/bin/env bash
# The quickstart and the topologies remove their work directory in the end, so it must never be one that holds the user's files.
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/../../scripts/lib/setup.sh"
# shellcheck source=scripts/lib/demo.sh
. "$root/scripts/lib/demo.sh"
folder=$(realpath "$(mktemp -d)")
trap 'rm -rf "$folder"' EXIT

[ "$(work_directory demo "$folder/new")" = "$folder/new" ] || die "a new directory was not used"
[ "$(work_directory demo "$folder/new")" = "$folder/new" ] || die "an empty directory was not used"
touch "$folder/new/.notes"
[[ $(work_directory demo "$folder/new") = "$folder"/new/wolfscale-demo.* ]] || die "a directory with a file in it did not get a subdirectory"
