#!/usr/bin/env bash
# Looks for memory errors and data races. Each mode has a build of its own, in .build-fuzz or .build-threads.
#   scripts/sanitize.sh fuzz [--seconds N] [TARGET…]   libFuzzer with AddressSanitizer, 300 seconds for each target:
#                                                      binlog, client, peer, json and batch
#   scripts/sanitize.sh threads [MODULE…]              the module tests under ThreadSanitizer, as WANLinkTests
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/lib/setup.sh"
cd "$root"

# The binlog of the tests' statement corpus, from which the fuzzer takes real transactions.
record_binlog() { # file
    local folder server
    folder=$(mktemp -d)
    mariadb-install-db --no-defaults --datadir="$folder/data" --user="$(id -un)" --skip-test-db >/dev/null
    mariadbd --no-defaults --datadir="$folder/data" --user="$(id -un)" --socket="$folder/s" --skip-networking \
        --log-bin=binlog --binlog-format=ROW --log-bin-trust-function-creators --log-error="$folder/error.log" &
    server=$!
    mariadb-admin --no-defaults --socket="$folder/s" --wait=30 ping >/dev/null 2>&1
    # Some statements need a file or an account that only the test has.
    { echo 'CREATE DATABASE shop; USE shop;'; cat Tests/LabTests/Corpus/statements.sql; } |
        mariadb --no-defaults --socket="$folder/s" --force >/dev/null 2>&1 || true
    kill "$server"
    wait "$server"
    cp "$folder/data/binlog.000001" "$1"
    rm -r "$folder"
}

fuzz_one() { # target
    local work=.build-fuzz/$1
    mkdir -p "$work/corpus"
    export WOLFSCALE_FUZZER=$1
    # Swift's runtime keeps its metadata until the process exits.
    export ASAN_OPTIONS=detect_leaks=0
    "$fuzzer" seed "$work/corpus" .build-fuzz/binlog.000001
    if "$fuzzer" "$work/corpus" -max_total_time="$seconds" -max_len=8192 -timeout=20 -malloc_limit_mb=256 \
        -artifact_prefix="$work/" >"$work/log" 2>&1; then
        echo "$1: $(grep DONE "$work/log")"
    else
        echo "$1 FAILED; see $work/log: $(grep -am1 -E 'Fatal error|ERROR' "$work/log")"
        return 1
    fi
}

fuzz() {
    seconds=300
    if [ "${1:-}" = --seconds ]; then seconds=${2:?--seconds needs a number}; shift 2; fi
    [ $# -gt 0 ] || set -- binlog client peer json batch
    local library
    library=$(clang -print-file-name="libclang_rt.fuzzer_no_main-$(uname -m).a")
    [ -f "$library" ] || die "this Swift toolchain lacks libFuzzer"
    WOLFSCALE_FUZZER=all "${swift_build[@]}" --scratch-path .build-fuzz "${unoptimised[@]}" --product wolfscale-fuzzer \
        --sanitize address -Xswiftc -sanitize-coverage=edge,inline-8bit-counters,pc-table,trace-cmp \
        -Xlinker "$library" -Xlinker -lstdc++ 2>&1 | grep --line-buffered -v 'Cannot export local symbol' | show_progress
    fuzzer=.build-fuzz/release/wolfscale-fuzzer
    [ -f .build-fuzz/binlog.000001 ] || record_binlog .build-fuzz/binlog.000001
    export fuzzer seconds
    export -f fuzz_one
    # shellcheck disable=SC2016 # The inner shell expands it.
    printf '%s\n' "$@" | xargs -P "$(nproc)" -I{} bash -ec 'fuzz_one "$0"' {}
}

threads_one() { # module
    local log=.build-threads/$1.log status=0
    "$tests" --testing-library swift-testing --filter "^$1\\." --skip Benchmarks/ >"$log" 2>&1 || status=1
    echo "$1: $(grep -ac 'WARNING: ThreadSanitizer' "$log") reports; $(grep -a 'Test run with' "$log")"
    return $status
}

threads() {
    local shim=$root/.build-threads/tsan-mutex.o linking=() symbol
    mkdir -p .build-threads
    clang -c -fPIC scripts/lib/tsan-mutex.c -o "$shim"
    while read -r symbol; do linking+=(-Xlinker "--wrap=$symbol"); done < <(grep -o '[$]s15[A-Za-z0-9_]*' scripts/lib/tsan-mutex.c)
    "${swift_build[@]}" --scratch-path .build-threads "${unoptimised[@]}" --build-tests --sanitize thread \
        -Xlinker "$shim" "${linking[@]}" -Xlinker -lswiftSynchronization 2>&1 | show_progress
    export tests=.build-threads/release/wolfscalePackageTests.xctest
    export WOLFSCALE_BINARY=$root/.build-threads/release/wolfscale
    # shellcheck disable=SC2046 # One word for each module.
    [ $# -gt 0 ] || set -- $("$tests" --testing-library swift-testing --list-tests | cut -d. -f1 | grep -vx LabTests | sort -u)
    export -f threads_one
    # shellcheck disable=SC2016 # The inner shell expands it.
    printf '%s\n' "$@" | xargs -P "$(nproc)" -I{} bash -c 'threads_one "$0"' {} || die "see the logs in .build-threads"
}

need_build_packages
need_server_packages
case "${1:-}" in
fuzz | threads) "$@" ;;
*) die "use one of these:"$'\n'"$(sed -n '3,5s/^# //p' scripts/sanitize.sh)" ;;
esac
