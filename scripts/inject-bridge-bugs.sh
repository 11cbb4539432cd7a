#!/usr/bin/env bash
# Builds the simulator with one deliberate bug in Sources/Galera at a time, and fails unless some seed finds each.
# The working tree never changes: the compiler sees the edited file through a private mount.
#   scripts/inject-bridge-bugs.sh [WORD]    only the bugs whose description has that word
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/lib/setup.sh"
cd "$root"
need_build_packages
need_packages mariadb-client

only=${1:-} seeds_max=100 missed=0
edited=$(mktemp)
build_simulator=("${swift_build[@]}" --scratch-path "$(dirname "$quick_build")" "${unoptimised[@]}" --product Simulator --quiet)
# The last build leaves a simulator without a bug.
trap 'rm -f "$edited"; "${build_simulator[@]}"' EXIT

inject() { # description, simulated system, file, correct text, wrong text
    local file=Sources/Galera/$3 source seed output
    [[ $1 = *$only* ]] || return 0
    source=$(<"$file")
    [[ $source = *"$4"* ]] || die "$file no longer has \"$4\"; update the bug \"$1\""
    printf '%s\n' "${source/"$4"/"$5"}" >"$edited"
    # shellcheck disable=SC2016  # the new namespace's shell expands it
    unshare --map-root-user --mount sh -c 'mount --bind "$0" "$1" && shift && exec "$@"' "$edited" "$file" "${build_simulator[@]}"
    for seed in $(seq $seeds_max); do
        output=$("$quick_build/Simulator" --only "$2" --seed "$seed" --seeds 1 2>&1) && continue
        echo "$1: found by seed $seed of $2: $(grep -m1 -E '^FAILED|Fatal' <<<"$output" | cut -c1-160)"
        return
    done
    echo "FAILED: $1: none of $seeds_max seeds found it"
    missed=$((missed + 1))
}

inject "a channel starts at the end of the log" bridges Site/GaleraSite+Positions.swift \
    'var start = held' 'var start = GTIDPosition(held.gtids + logged.gtids)'
inject "the capture skips a transaction when it resumes" bridges Site/Continuity/BinlogStreamCheck.swift \
    'return gtid.sequence > logged' 'return gtid.sequence > logged + 1'
inject "a switchover does not wait for the last writes" bridges Site/Shipping/BridgeBinlogCapture.swift \
    'if captured.covers(reached), isSettled, hasPassedEnd() {' 'if isAttached {'
inject "a site follows although it has orphans" bridges Site/Shipping/SiteGTIDHistoryCheck.swift \
    'orphans.insert(gtid)' 'orphans.remove(gtid)'
inject "a site that was set back takes writes" bridges Site/Recovery/CaptureStarter.swift \
    'return .needsCopy(need)' 'return need == .unproven ? .needsCopy(need) : nil'
inject "a crashed site does not get its last commits back" blackouts Site/Recovery/PrimaryCrashRecovery.swift \
    'lacksOwnTransactions: state.firstLost != nil,' 'lacksOwnTransactions: false,'
inject "a standby site resumes at gtid_slave_pos" blackouts Site/Shipping/SitePositionRows.swift \
    'if seen.isOrdinaryServer { return nil }' 'if seen.domain != 0 { return nil }'
inject "a lease timer outlasts the lease" leases Site/GaleraFencingWatchdog.swift \
    'newExpiry.duration(since: clock.now)' 'newExpiry.duration(since: clock.now) * 4'
inject "expired binlogs keep the primary site read-only" outages Backend/GaleraBackend.swift \
    ' || starter.mayGiveUpBinlogs' ''
[ $missed = 0 ]
