#!/usr/bin/env bash
# Prints what is known about the agents and servers whose files are in a folder: the state of those that run, and their logs.
#   scripts/lib/diagnose.sh FOLDER
# Tests call it before they clean up, and the test runner after a job has failed. Each folder is reported once.
set -u
cd "${1:?usage: scripts/lib/diagnose.sh FOLDER}" || exit
log_lines=40
severe='Fatal error|Precondition failed|\*\*\* (Signal|Program crashed)|got signal [0-9]|Assertion'

unreported() { find . -type d -exec test -e {}/.diagnosed \; -prune -o \( "$@" \) -print | cut -c3- | sort; } # find's tests…

agent_status() { # socket
    local answer
    answer=$(curl -sS --max-time 10 --noproxy '*' --unix-socket "$1" http://localhost/status 2>&1)
    jq -r 'to_entries[] | "\(.key): \(.value)"' <<<"$answer" 2>/dev/null || echo "$answer"
}

server_status() { # socket
    local password=${1%/*}/agent-password login=(--user=root)
    [ ! -e "$password" ] || login=(--user=wolfscale_agent --password="$(cat "$password")")
    timeout 5 mariadb --no-defaults --socket="$1" "${login[@]}" --unbuffered --execute "
        SELECT @@read_only, @@gtid_binlog_state, @@gtid_slave_pos;
        SHOW STATUS WHERE Variable_name RLIKE '^wsrep_(cluster_(size|status)|local_state_comment|last_committed)$';
        SELECT ID, USER, TIME, STATE, LEFT(INFO, 200) AS INFO FROM information_schema.PROCESSLIST
            WHERE COMMAND <> 'Sleep' AND ID <> CONNECTION_ID() LIMIT 20;
        SHOW ALL SLAVES STATUS\G" 2>&1 |
        awk '!/^ *[A-Za-z_]+: / || /(Connection_name|_Running|_(IO|SQL)_Error|Gtid_IO_Pos): ./'
}

# The cause is often older than the end of a log, so its first crash and its last errors are printed too.
log_excerpt() { # file
    head -n -$log_lines "$1" | grep -anE -m 1 -A 30 "$severe"
    head -n -$log_lines "$1" | grep -aniE '^.{0,40}\b(error|critical)\b' | tail -n 10
    tail -n $log_lines "$1" | awk 1
}

{
    # The logs come first, since a refused login would add to them. The excluded files are MariaDB's binary ones.
    unreported -type f -size +0 \( -name '*.log' -o -name '*.err' \) ! -name 'ddl*.log' ! -name tc.log | while read -r log; do
        echo "--- log $PWD/$log"
        log_excerpt "$log" | tr -d '\0'
    done
    unreported -type s \( -name '*.sock' -o -name socket \) | while read -r socket; do
        echo "--- status $PWD/$socket"
        if [ "${socket##*/}" = api.sock ]; then agent_status "$socket"; else server_status "$socket"; fi </dev/null
    done
} | cut -c1-2000
touch .diagnosed
