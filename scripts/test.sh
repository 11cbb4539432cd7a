#!/usr/bin/env bash
# Installs what is missing, builds, and runs every test, those with real MariaDB servers included.
#   scripts/test.sh [FILTER]                    only the tests whose names match
#   scripts/test.sh --mariadb 11.8 [FILTER]     those with clusters, on the servers of that release
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/lib/setup.sh"
# shellcheck source=scripts/lib/tests.sh
. "$(dirname "$0")/lib/tests.sh"
cd "$root"

series=
if [ "${1:-}" = --mariadb ]; then
    series=${2:?--mariadb needs a release, as 11.8}
    shift 2
fi
need_build_packages
need_server_packages
need_packages mariadb-backup galera-4 socat sysbench iproute2 nftables shellcheck openssl faketime
need_client_drivers
need_nginx || say "nginx could not be fetched; its test is passed over"

say "style"
swift format lint --strict --recursive --parallel Package.swift Sources Tests
scripts/structure.py
shellcheck -x scripts/*.sh scripts/lib/*.sh topologies/*/*.sh
if need_promtool; then promtool test rules dashboards/alerts.test.yml; else say "skipped: the alerts; no promtool"; fi
if [ -z "$series" ] && [ $# = 0 ]; then
    # Before the release build, so that in a fresh clone it makes its own, as it does for a newcomer.
    say "the quickstart"
    WOLFSCALE_BINARY='' scripts/quickstart.sh
fi
build --build-tests || die "the build failed"
WOLFSCALE_BINARY="$(bin_path)/wolfscale"
export WOLFSCALE_BINARY

if [ -n "$series" ]; then
    # shellcheck source=scripts/lib/tree.sh
    . scripts/lib/tree.sh
    need_tree "$series"
    say "tests with clusters of MariaDB $series"
    in_tree env -C "$root" "$(bin_path)/wolfscalePackageTests.xctest" --testing-library swift-testing --no-parallel \
        --filter "${1:-LabTests}"
    [ $# = 0 ] || exit 0
    need_tree_programs
    say "an upgrade from this machine's MariaDB to $series"
    WOLFSCALE_LAB_NEXT=$tree_programs with_tree env -C "$root" "$(bin_path)/wolfscalePackageTests.xctest" \
        --testing-library swift-testing --no-parallel --filter UpgradeTests
    for sites in ab b; do topologies/galera-bridge/follow-readme.sh "$series" $sites; done
    scripts/chaos.sh --no-build --mariadb "$series" --faults 30
    exit
fi
if [ $# -gt 0 ]; then
    say "tests whose names match $1"
    tests --no-parallel --filter "$1"
    exit
fi
# By themselves: they keep every core busy, and other tests wait for clocks.
say "simulations"
tests --filter SimulationTests
say "tests of the modules"
tests --skip LabTests --skip SimulationTests
say "tests with clusters of real servers"
# Its programs would wait for processors, some of them longer than their connections live.
WOLFSCALE_TESTS_AT_ONCE=1 run_cluster_tests DriverMatrixTests
run_cluster_tests . DriverMatrixTests
say "faults under load"
"$root/scripts/chaos.sh" --no-build --faults 17 --seed "${WOLFSCALE_CHAOS_SEED:-20261123}"
say "faults while accounts, routines and tables are defined"
"$root/scripts/chaos.sh" --no-build --definitions --switchovers --rest 100000 --faults 8 \
    --seed "${WOLFSCALE_CHAOS_SEED:-20261123}"
say "faults, and what administrators do"
"$root/scripts/chaos.sh" --no-build --acts --faults 16 --seed "${WOLFSCALE_CHAOS_SEED:-20261123}"
if need_minio; then
    say "faults while backups go to MinIO"
    "$root/scripts/chaos.sh" backup --no-build --faults 4 --seed "${WOLFSCALE_CHAOS_SEED:-20261123}"
else
    say "skipped: backups to MinIO; installing it needs micromamba"
fi
say "the topologies"
"$root/topologies/standard-ha/run-local.sh" --demo --no-build
"$root/topologies/two-sites/run-local.sh" --no-build
"$root/topologies/galera-bridge/run-local.sh" --demo --no-build
if [ "$(id -u)" = 0 ]; then "$root/topologies/galera-bridge/follow-readme.sh"; fi
say "faults of a bridge between two Galera clusters under load"
"$root/scripts/chaos.sh" bridge --no-build --faults 5 --seed "${WOLFSCALE_CHAOS_SEED:-20261123}" \
    --only sourceKilled,targetFrozen,agentAKilled,linkHangs,donor
if [ "$(id -u)" = 0 ] && [ -e /dev/net/tun ]; then
    "$root/topologies/remote-follower/run-local.sh" --demo --no-build
    "$root/scripts/chaos.sh" --no-build --wan --faults 5 --seed "${WOLFSCALE_CHAOS_SEED:-20261123}"
else
    say "skipped: the remote follower's topology and faults of lines; emulated lines need root and /dev/net/tun"
fi
