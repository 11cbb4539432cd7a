#!/usr/bin/env bash
# Tests the test runner: a failure, a crash, an empty selection or a skip must never count as a pass.
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/../../scripts/lib/setup.sh"
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT

# Stands in for a test bundle: EXIT-STATUS EVENT-KIND REASON, then the runner's options. "none" has no test at all.
cat >"$folder/bundle" <<'SCRIPT'
#!/usr/bin/env bash
jq -cn --arg kind "$2" --arg why "$3" '"M.S/t()/F.swift:1:2" as $id | select($kind != "none")
    | {kind: "test", payload: {kind: "function", id: $id}},
      {kind: "event", payload: {kind: $kind, testID: $id, messages: [{text: "Test t() skipped: \"\($why)\""}]}}' >"${*: -1}"
exit "$1"
SCRIPT
chmod +x "$folder/bundle"

# expect STATUS LAST-LINE CI COMMAND…: runs the command as the only stage of a run.
expect() {
    local status=0 output
    # shellcheck disable=SC2016  # the inner shell expands it
    output=$(CI=$3 WOLFSCALE_LAB_DIR=$folder bash -euo pipefail -c '
        . "$0/scripts/lib/setup.sh"; . "$0/scripts/lib/tests.sh"
        logs=$WOLFSCALE_LAB_DIR/logs test_program=("$WOLFSCALE_LAB_DIR/bundle")
        begin_run; stage one "$@"' "$root" "${@:4}" 2>&1) || status=$?
    [ "$status ${output##*$'\n'}" = "$1 $2" ] || die "${*:4}: expected status $1 and \"$2\", got status $status and:"$'\n'"$output"
}

expect 0 "1 passed, 0 failed, 0 skipped" '' job name true
expect 1 "0 passed, 1 failed, 0 skipped" '' job name false
expect 1 "0 passed, 1 failed, 0 skipped" '' die "a stage fails"
expect 1 "0 passed, 1 failed, 0 skipped" '' true
expect 0 "1 passed, 0 failed, 0 skipped" '' test_job name 0 testEnded ''
expect 1 "0 passed, 1 failed, 0 skipped" '' test_job name 1 issueRecorded ''
expect 1 "0 passed, 1 failed, 0 skipped" '' test_job name 0 testStarted ''
expect 1 "1 passed, 1 failed, 0 skipped" '' test_job name 134 testEnded ''
expect 1 "0 passed, 1 failed, 0 skipped" '' test_job name 0 none ''
expect 1 "1 passed, 1 failed, 0 skipped" '' eval 'record passed a; printf "a\nb\n" | require_results'
expect 0 "0 passed, 0 failed, 1 skipped" '' test_job name 0 testSkipped "needs a unicorn"
expect 1 "0 passed, 1 failed, 0 skipped" true test_job name 0 testSkipped "needs a unicorn"
expect 0 "0 passed, 0 failed, 1 skipped" true test_job name 0 testSkipped "needs the git history"
expect 1 "2 passed, 1 failed, 0 skipped" '' eval 'a() { job a true; job b false; }; c() { job c true; }; side_by_side a c'
expect 1 "0 passed, 1 failed, 0 skipped" '' side_by_side true false
