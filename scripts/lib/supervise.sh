#!/usr/bin/env bash
# Runs one job of the test runner, as the leader of its session. If the job stalls, reports its state and then aborts it.
#   scripts/lib/supervise.sh SESSION-FILE SECONDS COMMAND…
set -u
echo $$ >"$1"

# The report comes before the signal, which ends the job's servers, and makes scripts remove their files.
{
    sleep "$2"
    echo "✘ The job did not end within $2 s. Its processes are:"
    # Managed servers leave the session, but their command lines name the folder.
    ps -o pid,ppid,etime,stat,wchan:20,args --forest --sid $$ --pid "$(pgrep -d, -f "$WOLFSCALE_LAB_DIR/" || echo $$)" | cut -c1-200
    timeout --signal=KILL 120 "$(dirname "$0")/diagnose.sh" "${WOLFSCALE_LAB_DIR:?}"
    # This makes `timeout` expire.
    kill -ALRM $$
} &

# On SIGABRT, a Swift program prints the stacks of its threads.
exec timeout --signal=ABRT --kill-after=120 $(($2 + 180)) "${@:3}"
