#!/usr/bin/env bash
# Tests the test runner: a failure, a crash, an empty selection or a skip must never count as a pass,
# a failed job must print its cause, and each test must be in one tier.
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

# expect STATUS LAST-LINE CI COMMAND…: runs the command as the only stage of a run, and sets $output.
expect() {
    local status=0
    # shellcheck disable=SC2016  # the inner shell expands it
    output=$(CI=$3 WOLFSCALE_LAB_DIR=$folder bash -euo pipefail -c '
        . "$0/scripts/lib/setup.sh"; . "$0/scripts/lib/tests.sh"; . "$0/scripts/lib/tiers.sh"
        tier_lists=$WOLFSCALE_LAB_DIR logs=$WOLFSCALE_LAB_DIR/logs test_program=("$WOLFSCALE_LAB_DIR/bundle")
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

# What a failed job prints

printed() { # text…
    local text
    for text in "$@"; do [[ $output = *"$text"* ]] || die "\"$text\" is missing from:"$'\n'"$output"; done
}

# Stands in for a test with an agent and a server. Its argument is the shell code with which it ends.
cat >"$folder/lab" <<'SCRIPT'
#!/usr/bin/env bash
ulimit -c 0
mkdir -p "$WOLFSCALE_LAB_DIR/lab/data" && cd "$WOLFSCALE_LAB_DIR/lab" || exit
echo "seed 4711"
{ echo "Fatal error: an early crash"; seq 100; echo "the agent's last line"; } >agent.log
{ echo "[ERROR] an early error"; seq 100; echo "the server's last line"; } >data/mariadbd.err
printf 'HTTP/1.0 200 OK\r\n\r\n{"database": "fenced"}' >answer
socat UNIX-LISTEN:api.sock,fork SYSTEM:'read -r request; cat answer' &
until curl -s --noproxy '*' --unix-socket api.sock http://localhost/ >/dev/null; do sleep 0.05; done
eval "$1"
SCRIPT
chmod +x "$folder/lab"
evidence=("seed 4711" "an early crash" "the agent's last line" "an early error" "the server's last line" "database: fenced")
one_failure=(1 "0 passed, 1 failed, 0 skipped" '')

expect "${one_failure[@]}" job fails "$folder/lab" 'exit 1'
printed "${evidence[@]}"
expect "${one_failure[@]}" start_job tests crashes "$folder/lab" 'kill -SEGV $$'
printed "${evidence[@]}"
# Like the topologies, this job removes its files when it is aborted.
expect "${one_failure[@]}" eval "job_seconds_max=15 job stalls '$folder/lab' 'trap \"rm -r agent.log data\" EXIT; sleep 600'"
printed "${evidence[@]}" "did not end within 15 s" "_ sleep 600" "exit status 124"
expect "${one_failure[@]}" job "reports for itself" "$folder/lab" "'$root/scripts/lib/diagnose.sh' .; exit 1"
printed "${evidence[@]}"
[ "$(grep -c '^--- log .*agent.log' <<<"$output")" = 1 ] || die "a log was printed twice:"$'\n'"$output"
expect "${one_failure[@]}" job "prints much" "$folder/lab" 'seq 3000; printf "round 2, seed %d\n" 99; seq 3000; exit 1'
printed "${evidence[@]}" "round 2, seed 99" "only failures and seeds are shown"
expect 0 "1 passed, 0 failed, 0 skipped" '' job passes "$folder/lab" true
[[ $output != *"last line"* ]] || die "a job that passed printed its logs:"$'\n'"$output"

# A test's run on another server does not count as its ordinary run.
expect 1 "1 passed, 1 failed, 0 skipped" '' eval 'name_suffix=" again" test_job name 0 testEnded ""
    wait_for_jobs 0
    printf "%s\n" "M.S/t()" "M.S/t() again" | require_results'
printed "name again" "failed: M.S/t(): was not run"

# Tiers

# shellcheck disable=SC2016  # the runner's shell expands it
list_tiers='printf "%s\n" LabTests.{A/one,A/two,B/three,C/oneMore}"()" >"$logs/tests"
    check_tier_lists
    for tier in quick slow extended; do echo "$tier: $(tests_of $tier | xargs);"; done
    record passed tiers'
echo one >"$folder/quick-tests.txt"
echo B >"$folder/extended-tests.txt"
expect 0 "1 passed, 0 failed, 0 skipped" '' eval "$list_tiers"
printed "quick: LabTests.A/one();" "slow: LabTests.A/two() LabTests.C/oneMore();" "extended: LabTests.B/three();"
echo A >"$folder/extended-tests.txt"
expect "${one_failure[@]}" eval "$list_tiers"
printed "keep each in one list"
echo four >"$folder/extended-tests.txt"
expect "${one_failure[@]}" eval "$list_tiers"
printed "names four, and there is no such test"
