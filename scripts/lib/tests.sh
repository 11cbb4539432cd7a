# Shared by the scripts: runs the tests of a finished build.
# shellcheck shell=bash

# Not by `swift test`, which holds back the last lines of tests that stand still.
tests() { "$(bin_path)/wolfscalePackageTests.xctest" --testing-library swift-testing "$@"; }

# Runs one test in a process of its own and prints all that it said at once. One that stands still is ended after ten minutes, with the
# stacks of its threads and a list of what runs.
run_cluster_test() {
    local name=$1 status=0 said
    said=$(mktemp)
    # A session of its own, by which its servers are found if it could not end them.
    # shellcheck disable=SC2016  # the shell of that session expands it
    SWIFT_BACKTRACE=enable=yes,threads=all,color=no setsid --wait bash -c 'echo $$ >"$0"; exec "$@"' "$said.session" \
        timeout --signal=ABRT --kill-after=120 600 \
        "$bin/wolfscalePackageTests.xctest" --testing-library swift-testing --filter "${name//[()]/.}" \
        >"$said" 2>&1 </dev/null || status=$?
    if [ $status = 124 ] || [ $status = 137 ]; then
        echo "$name did not end; what runs:"
        ps -eo pid,ppid,etime,stat,wchan:20,args --forest | cut -c1-200
    fi >>"$said"
    pkill -KILL --session "$(cat "$said.session")" || true
    grep -q 'Test run with 0 tests' "$said" && status=1
    # Once more at the end of the run, where people look.
    [ $status = 0 ] || printf '%s\n' "$name (exit $status)" "$(grep -m 5 -A 8 -E '✘|Fatal|\*\*\*' "$said" | cut -c1-400)" >>"$failed"
    { flock 9; grep -vE 'Test run|Testing Library Version|Target Platform|Suite .* (started|passed)' "$said"; } 9>>"$failed.lock"
    rm "$said" "$said.session"
}

# Runs those whose names match the first expression and not the second, two at a time: mostly they wait for servers and clocks.
run_cluster_tests() {
    local bin failed
    bin=$(bin_path)
    failed=$(mktemp)
    export bin failed
    export -f run_cluster_test
    tests --list-tests 2>/dev/null |
        sed -n 's/^LabTests\.//p' | grep -E "$1" | grep -vE "${2:-^$}" |
        xargs -d '\n' -P "${WOLFSCALE_TESTS_AT_ONCE:-2}" -I{} bash -c "run_cluster_test '{}'"
    if [ -s "$failed" ]; then
        say "failed:"
        cat "$failed"
        return 1
    fi
    rm "$failed" "$failed.lock"
}
