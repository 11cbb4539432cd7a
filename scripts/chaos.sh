#!/usr/bin/env bash
# Faults at random on a cluster under load; nothing acknowledged may be missing, nothing refused may be there.
#   scripts/chaos.sh [bridge | drills | install | copies | alarms | settings | backup | hostile] [--faults N] [--seed S] [--acts] [--json] [--only a,b] [--through-proxy [--pool N]] [--tls] [--no-build]
#   bridge            two Galera clusters and the bridge between them; --witness adds automatic failover.
#                     The standby site is kept behind, so that faults hit batches; --no-backlog lets it keep up
#                     --cold adds order entry, cascades and DDL on tables larger than memory
#                     --parallel-threads N replaces the number of parallel appliers that the set-up offers
#                     --restores N also makes backups, and restores N random moments
#                     --ordinary a or b makes that site one server without Galera, also with --power; repeatable
#   bridge --power    power cuts of nodes, agents and sites, with the sync settings that the seed picks; needs root.
#                     --seeds N runs N seeds from --seed on, and --list only prints them.
#                     --without a,b leaves out sequences, keylessTable, createSelect or streaming
#   bridge --commands N   N overlapping commands of an administrator, at three sites with a witness and backups.
#                     --list only prints them, and --keep leaves the run's folder
#   bridge --sabotage N   N wrong rows at the standby site, which its agent must notice and repair. --only takes
#                     arrival, stoppedNode, stoppedSite and seed; --list and --keep are as above
#   bridge --freezes N    N freezes of an agent during backups, copies and comparisons; no write may wait 20 s. --only takes
#                     logicalBackup, physicalBackup, seed, copy, resync and comparison; --ordinary, --list and --keep are as above
#   drills            --drills N drills under load, of which every fourth is interrupted; takes --witness and --ordinary
#   install           no faults: adds a bridge to somebody else's clusters under load. --seeds N runs N seeds from --seed on
#   copies            no faults: copies a site at a random point of a history, and compares each node and a restore afterwards.
#                     --seeds N runs N seeds; --mariadb-tests takes the histories from MariaDB's own test files
#   alarms            no faults: runs such histories through a bridge, whose row check must report nothing; options as for copies
#   settings          no faults: a bridge with unusual server settings at one site or both must work, or refuse them by name.
#                     --only takes groups, settings, and primary, standby or both; --without takes settings.
#                     --jobs N runs N labs at once; --list and --keep are as above
#   backup            backups to MinIO, and restores to random moments
#   hostile           no faults: a badly behaved application for --minutes N, against a cluster or a --bridge
#   --power           power cuts and hung disks, on loop devices, with the server settings that the seed picks; needs root.
#                     --durability log lets the databases skip syncs
#   --starved         no faults, but a busy machine, long statements and locks; nothing may fail over
#   --mariadb 11.8    servers of that release; also a patch release of Debian 12, as 10.11.18
#   --mixed 11.8      servers of that release beside this machine's
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/lib/setup.sh"
# shellcheck source=scripts/lib/test-tools.sh
. "$root/scripts/lib/test-tools.sh"

# The sweep of settings starts some hundred servers, and none of them needs a disk.
if [[ ${1:-} = settings && -z ${WOLFSCALE_LAB_DIR:-}${WOLFSCALE_LAB_KEEP:-} && " $* " != *" --keep "* ]]; then
    scratch=$(mktemp -d /tmp/wolfscale.XXXX)
    trap '! mountpoint -q "$scratch" || umount --lazy "$scratch"; rm -rf "$scratch"' EXIT
    mount -t tmpfs -o size=50%,mode=755 wolfscale-settings "$scratch" 2>/dev/null || echo "Without root, the servers use the disk." >&2
    WOLFSCALE_LAB_DIR=$scratch "$root/scripts/chaos.sh" "$@"
    exit
fi

arguments=()
wants_build=yes
what=chaos
case "${1:-}" in bridge | drills | install | copies | alarms | settings | backup | hostile) what=chaos-$1; shift ;; esac
[ "$what" != chaos-backup ] || need_minio || die "this needs MinIO: install micromamba, or set WOLFSCALE_MINIO to the program"
series=
run=()
while [ $# -gt 0 ]; do
    case "$1" in
    --no-build) wants_build=no ;;
    --power | --starved) what+=-${1#--} ;;
    --commands | --commands=*)
        what+=-commands
        arguments+=("$1")
        ;;
    --sabotage | --sabotage=*)
        what+=-sabotage
        arguments+=("$1")
        ;;
    --freezes | --freezes=*)
        what+=-freezes
        arguments+=("$1")
        ;;
    --mariadb | --mixed)
        run=("$1")
        series=${2:?"$1" needs a release, as 11.8}
        shift
        ;;
    *) arguments+=("$1") ;;
    esac
    shift
done
[[ $what != chaos-copies && $what != chaos-settings && $what != *-sabotage && $what != *-freezes ]] || need_packages galera-arbitrator-4 >&2
[[ " ${arguments[*]} " != *" --mariadb-tests "* ]] || need_packages mariadb-test-data >&2
if [ $wants_build = yes ]; then
    { need_build_packages; need_server_packages; need_packages iproute2 nftables e2fsprogs xfsprogs; build --product wolfscale; build --product wolfscale-lab; } >&2
fi
bin=$(bin_path)
export WOLFSCALE_BINARY=$bin/wolfscale
if [ -z "$series" ]; then exec "$(lab_program)" "$what" "${arguments[@]}"; fi
if is_patch_release "$series"; then
    [ "${run[0]}" = --mariadb ] || die "--mixed takes a series, as 11.8; use --mariadb $series"
    need_patch_release "$series" >&2
    PATH=$server_folder:$PATH exec "$(lab_program)" "$what" "${arguments[@]}"
fi
# shellcheck source=scripts/lib/tree.sh
. "$root/scripts/lib/tree.sh"
need_tree "$series"
if [[ " ${arguments[*]} " == *" --mariadb-tests "* ]]; then
    mkdir -p "$tree/usr/share/mysql/mysql-test"
    cp -au /usr/share/mysql/mysql-test/main "$tree/usr/share/mysql/mysql-test/"
fi
if [ "${run[0]}" = --mariadb ]; then
    in_tree "$(lab_program)" "$what" "${arguments[@]}"
else
    need_tree_programs
    p=$tree_programs
    # One of three hosts is left as it is, and one of two sites.
    export WOLFSCALE_LAB_PROGRAMS="node-1=$p,node-2=$p,b1=$p,b2=$p,b3=$p"
    with_tree "$(lab_program)" "$what" "${arguments[@]}"
fi
