# The test runner: times stages, runs jobs in parallel, and counts every test as passed, failed or skipped.
# shellcheck shell=bash
: "${root:?}"

# Each job is one process in a session of its own, with its own folder for servers. Its output is kept in $logs.
logs=$root/.build/test-logs
# Jobs mostly wait for servers and timeouts, so more of them run than there are cores.
jobs_max=${WOLFSCALE_TESTS_AT_ONCE:-$(($(nproc) < 4 ? 4 : 6))}
job_seconds_max=1200
# A statically linked program must be told where the toolchain's backtracer is. Its complaint would end up in commands' output.
backtrace_options=enable=yes,threads=all,color=no,warnings=suppressed
backtracer=$(dirname "$(realpath "$(command -v swift || echo /usr/bin/swift)")")/../libexec/swift/linux/swift-backtrace-static
[ ! -x "$backtracer" ] || backtrace_options+=,swift-backtrace=$backtracer
running=()
job_count=0
# Is appended to the names of jobs and of their tests, so that a second run of a test has a result of its own.
name_suffix=

duration() { printf '%d:%02d' $(($1 / 60)) $(($1 % 60)); } # seconds

# Starts a run. From here on, the script prints a summary and cleans up however it ends.
begin_run() {
    mkdir -p "$logs"
    find "$logs" -mindepth 1 -maxdepth 1 -mtime +1 -exec rm -rf {} +
    logs=$(mktemp -d "$logs/$(date +%F-%H%M).XXX")
    : >"$logs/results"
    scratch=$(mktemp -d "${WOLFSCALE_LAB_DIR:-/tmp}/wolfscale.XXXX")
    chmod 755 "$scratch"
    trap end_run EXIT
    trap 'exit 130' INT TERM
    # Not /dev/shm: there InnoDB treats its redo log as persistent memory, and a kill loses less than it does on a disk.
    if [ -z "${WOLFSCALE_LAB_DIR:-}${WOLFSCALE_LAB_KEEP:-}" ] &&
        [ "$(awk '/^MemAvailable/ { print int($2 / 1048576) }' /proc/meminfo)" -ge $((3 * jobs_max)) ] &&
        mount -t tmpfs -o size=75%,mode=755 wolfscale-tests "$scratch" 2>/dev/null; then return; fi
    echo "Test servers use the disk. A tmpfs needs root and $((3 * jobs_max)) GB of free memory."
}

end_run() {
    local status=$? session
    trap - EXIT
    set +e
    for session in "$logs"/*.session; do [ ! -e "$session" ] || pkill -KILL --session "$(cat "$session")"; done
    pkill -KILL -f "$scratch/"
    wait
    ! mountpoint -q "$scratch" || umount --lazy "$scratch"
    if [ -n "${WOLFSCALE_LAB_KEEP:-}" ]; then echo "kept $scratch"; else rm -rf "$scratch"; fi
    [ $status = 0 ] || record failed "the stage \"${current_stage:-start}\"" "stopped with status $status"
    summarize
    exit $?
}

# The seconds for which the average core has been idle since the machine started.
idle_seconds() { awk '/^cpu / { ticks = $5 + $6 } /^cpu[0-9]/ { cores++ } END { print int(ticks / 100 / cores) }' /proc/stat; }

# stage TITLE COMMAND…: runs the command, waits for the jobs that it started, and prints the duration.
stage() {
    local begun=$SECONDS idle
    idle=$(idle_seconds)
    current_stage=$1
    shift
    say "$current_stage"
    "$@"
    wait_for_jobs 0
    printf '%8s  %s (cores idle for %d s)\n' "$(duration $((SECONDS - begun)))" "$current_stage" $(($(idle_seconds) - idle)) |
        tee -a "$logs/stages"
}

# Results

record() { printf '%s\t%s\t%s\n' "$1" "$2" "${3:-}" >>"$logs/results"; } # passed|failed|skipped, name, reason
count() { grep -c "^$1" "$logs/results" || true; }
has_passed() { grep -qF "passed"$'\t'"$1"$'\t' "$logs/results"; } # name
without_comments() { grep -vE '^\s*(#|$)' "$@"; }

# Each test on standard input must have a result by now, so that a wrong filter cannot drop it unnoticed.
require_results() {
    local name
    { grep -vxFf <(cut -f2 "$logs/results") || true; } | while read -r name; do record failed "$name" "was not run"; done
}

# Prints the failures and the skips, and fails if the run did. In CI, a skip fails unless its reason is on the list.
summarize() {
    local outcome name reason
    if [ -n "${CI:-}" ]; then
        without_comments "$root/Tests/allowed-skips.txt" | awk -F'\t' -v OFS='\t' '
            NR == FNR { allowed[$0]; next }
            $1 == "skipped" && !($3 in allowed) { $1 = "failed"; $3 = "skipped in CI: " $3 } 1' - "$logs/results" >"$logs/judged"
        mv "$logs/judged" "$logs/results"
    fi
    [ -s "$logs/results" ] || record failed "the run" "no test ran"
    say "summary"
    [ ! -e "$logs/failures" ] || cat "$logs/failures"
    [ ! -e "$logs/stages" ] || cat "$logs/stages"
    printf '%8s  in all; the output of each job is in %s\n' "$(duration $SECONDS)" "${logs#"$root"/}"
    sort -r "$logs/results" | while IFS=$'\t' read -r outcome name reason; do
        [ "$outcome" = passed ] || echo "$outcome: $name${reason:+: $reason}"
    done
    echo "$(count passed) passed, $(count failed) failed, $(count skipped) skipped"
    [ "$(count failed)" = 0 ]
}

# Jobs

# Waits until at most that many jobs are running.
wait_for_jobs() {
    local pid left
    while [ ${#running[@]} -gt "$1" ]; do
        wait -n "${running[@]}" 2>/dev/null || true
        left=()
        for pid in "${running[@]}"; do if kill -0 "$pid" 2>/dev/null; then left+=("$pid"); fi; done
        running=("${left[@]}")
    done
}

# side_by_side FUNCTION…: runs the functions at the same time, and the jobs of each one after another.
side_by_side() {
    local lane lanes=()
    for lane in "$@"; do
        run_lane "$lane" &
        lanes+=($!)
        # Each job needs a number of its own, for its folder.
        job_count=$((job_count + 100))
    done
    for lane in "${lanes[@]}"; do wait "$lane"; done
}

run_lane() {
    local jobs_max=1 running=()
    "$1"
    wait_for_jobs 0
}

# job NAME COMMAND…: starts the command when a slot is free. It counts as one test.
job() { start_job command "$@"; }

# low_priority_job NAME COMMAND…: a job that yields the cores to others. With autogroup scheduling, `nice` only counts within a session.
low_priority_job() { job "$1" sh -c 'echo 19 2>/dev/null >/proc/self/autogroup; exec nice -n 19 "$@"' - "${@:2}"; }

# test_job NAME OPTION…: the same for the Swift tests that the options select. Each of them is counted.
test_job() { start_job tests "$1" "${test_program[@]:?}" "${@:2}"; }

start_job() {
    wait_for_jobs $((jobs_max - 1))
    job_count=$((job_count + 1))
    # A job that the runner itself breaks must not go uncounted.
    { run_job "$@" || record failed "$2" "the runner could not evaluate it"; } &
    running+=($!)
}

run_job() { # command|tests, name, command…
    local kind=$1 name=$2$name_suffix begun=$SECONDS status=0 folder=$scratch/$job_count log
    shift 2
    log=$logs/$job_count-${name//[^[:alnum:].]/-}.log
    mkdir -m 755 "$folder"
    echo "\$ ${*@Q}" >"$log"
    [ "$kind" = command ] || set -- "$@" --event-stream-version 0 --event-stream-output-path "$folder/events"
    WOLFSCALE_LAB_DIR=$folder SWIFT_BACKTRACE=$backtrace_options \
        setsid --wait "$root/scripts/lib/supervise.sh" "$log.session" $job_seconds_max "$@" >>"$log" 2>&1 </dev/null || status=$?
    # A job that crashed has neither reported on its servers nor stopped them.
    [ $status = 0 ] || timeout --signal=KILL 120 "$root/scripts/lib/diagnose.sh" "$folder" >>"$log" 2>&1 </dev/null || true
    # Managed servers leave the session, but their command lines name the folder.
    pkill -KILL --session "$(cat "$log.session")" || true
    pkill -KILL -f "$folder/" || true
    rm "$log.session"

    : >"$folder/results"
    if [ -e "$folder/events" ]; then
        jq -rRn -f "$root/scripts/lib/test-results.jq" "$folder/events" |
            awk -F'\t' -v OFS='\t' -v suffix="$name_suffix" '{ $2 = $2 suffix } 1' >"$folder/results" || return 1
    fi
    if [ $status != 0 ]; then
        grep -q ^failed "$folder/results" || printf 'failed\t%s\texit status %s\n' "$name" $status >>"$folder/results"
    elif [ "$kind" = command ]; then
        printf 'passed\t%s\t\n' "$name" >"$folder/results"
    elif [ ! -s "$folder/results" ]; then
        printf 'failed\t%s\tno test ran\n' "$name" >"$folder/results"
    fi
    { flock 9 && report_job "$name" "$log" "$folder/results" $((SECONDS - begun)); } 9>"$logs/lock" || return 1
    [ -n "${WOLFSCALE_LAB_KEEP:-}" ] || rm -rf "$folder" 2>/dev/null || true
}

# Prints a failed job's output. From the middle of a very long one, it keeps only failures and seeds.
failure_output() { # log
    grep -avE '^(◇|✔)' "$1" | cut -c1-2000 | awk '
        { lines[NR] = $0 }
        END {
            for (n = 1; n <= NR; n++) {
                if (n <= 1000 || n > NR - 1000) print lines[n]
                else if (lines[n] ~ /✘|Fatal|FAILED|seed [0-9]/ && kept++ < 100) print lines[n]
                if (n == 1000 && NR > 2000) print "[of the next " NR - 2000 " lines, only failures and seeds are shown]"
            }
        }'
}

# Prints a failed job's command, its seeds, and its first errors.
failure_summary() { # log
    head -n 1 "$1"
    grep -aE -m 5 '^(lab: )?seed [0-9]' "$1" || true
    grep -aE -m 5 -A 8 '✘|Fatal|FAILED|^[Ee]rror: |^\*\*\* ' "$1" || tail -n 15 "$1"
}

report_job() { # name, log, results, seconds
    local outcome=ok tests
    cat "$3" >>"$logs/results"
    grep -q ^passed "$3" || outcome=skipped
    if grep -q ^failed "$3"; then
        outcome=FAILED
        failure_output "$2"
        # Once more at the end of the run, where people look.
        {
            echo "--- $1 (${2#"$root"/})"
            failure_summary "$2" | cut -c1-400
        } >>"$logs/failures"
    fi
    tests=$(wc -l <"$3")
    [ "$tests" = 1 ] && tests= || tests=" ($tests tests)"
    printf '   %-7s %4d s  %s%s\n' $outcome "$4" "$1" "$tests"
}
