#!/usr/bin/env bash
# Installs what is missing, builds, and runs tests. CONTRIBUTING.md describes the tiers.
#   scripts/test.sh                             lint, all module tests, short simulations, and the main tests with real servers
#   scripts/test.sh --slow                      what CI runs after that: most tests with real servers, on the optimised agent
#   scripts/test.sh --extended                  what CI does not run: the longest tests, faults, client drivers, containers
#   scripts/test.sh --all                       all three tiers; run it before a release
#   scripts/test.sh [--release] FILTER          the tests whose names match; --release tests the optimised agent
#   scripts/test.sh --mariadb 11.8 [FILTER]     the cluster, bridge and proxy tests, on the servers of that release
#   scripts/test.sh --mariadb 10.11.18 [FILTER] the bridge's tests, on the server of that patch release
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/lib/setup.sh"
cd "$root"
. scripts/lib/tests.sh
. scripts/lib/tiers.sh
. scripts/lib/test-tools.sh
. scripts/lib/tree.sh
. scripts/lib/containers.sh

usage() { sed -n '3,9s/^# *//p' scripts/test.sh; }
tiers=(quick) filter='' series='' release=no
while [ $# -gt 0 ]; do
    case "$1" in
    --all) tiers=(quick slow extended) ;;
    --slow) tiers=(slow) ;;
    --extended) tiers=(extended) ;;
    --release) release=yes ;;
    --mariadb) shift; series=${1:?--mariadb needs a release, as 11.8} ;;
    -h | --help) usage; exit ;;
    -*) die "unknown option $1; use one of these:"$'\n'"$(usage)" ;;
    *) [ -z "$filter" ] || die "give one filter; \"$filter|$1\" selects both"; filter=$1 ;;
    esac
    shift
done

test_program=("$quick_build/wolfscalePackageTests.xctest" --testing-library swift-testing)
export WOLFSCALE_BINARY=$quick_build/wolfscale WOLFSCALE_LAB_BINARY=$quick_build/wolfscale-lab
seed=${WOLFSCALE_CHAOS_SEED:-20261123}
# These extended tests measure time or traffic, or run many programs, so no other test with servers runs beside them.
drivers=/DriverMatrixTests/
exclusive="$drivers|/(PacketWANTests/|TCPRelayTests/|theLogCrossesOnce)"
# These test commands, messages and pages, or mostly wait for Galera. They use the quick build, while the release build runs.
beside_build='/(BadInputTests/|ConsolePageTests/|ServiceTests/|StoryTests/|UpgradeTests/|aSiteThatWasSetBack'
beside_build+='|withAWitnessTheOtherSite)'
# These take half a minute or more, so they start before the others.
longest='/(AdoptionEquivalence|Copy|Import|KeyRotation|LongLog|PartialTransaction|PrivilegedClient|ProductionAdvice|Recovery'
longest+='|SelfHealing|ServerOptions|Step|Throttle|Trap|Verification)Tests/|Bridge|ColdReplica|HAProxy|OrphanTests|SiteNodeContract'
# The latest commit in Tests/Fixtures. The rolling upgrades start from it.
previous_release=0159ddb5
upgrades=agentsOfAnEarlierRelease
# What --mariadb runs without a filter.
server_tests='^(Lab|Proxy)Tests\.'
# The same for a patch release: the tests with Galera sites.
bridge_tests='^LabTests\..*(Bridge|Galera|Standby|DelayedSite|SiteNodeContract'
bridge_tests+='|\b(ChannelInfoFile|ColdReplica|CopyDifferential|CopyProof|Drill|HAProxy|OrdinaryServer|Orphan|PhysicalCopy|ReplicaChannelLock)Tests/)'
# Debian 12's main archive has a release with MDEV-38260. The slow tier runs these tests on it.
affected_release=10.11.18
affected_tests=StandbyPositionTests

install_packages() {
    need_swift
    need_packages "${build_packages[@]}" "${server_packages[@]}" elfutils openssl python3 python3-venv shellcheck xz-utils
}

# Benchmarks are in the test bundle for their access to internals. `scripts/bench.sh` runs them.
build_tests() {
    build_quickly --build-tests
    "${test_program[@]}" --list-tests | grep -v 'Benchmarks/' | sort -u >"$logs/tests"
    check_tier_lists
}

# Starts a job for each test on standard input. Tests that share a cluster are one job.
run_lab_tests() {
    local name names
    names=$(cat)
    for name in $names; do
        [[ $name != */SharedClusterTests/* ]] || continue
        test_job "$(sed -E 's/^(LabTests[./])+//; s/\(.*//' <<<"$name")" --filter "${name//[()]/.}"
    done
    names=$(grep /SharedClusterTests/ <<<"$names" | tr '()' . | paste -sd'|') || return 0
    test_job SharedClusterTests --filter "$names"
}

# The quick tier

lint() {
    job "swift format" scripts/lint.sh swift
    job shellcheck scripts/lint.sh shell
    job "ruff and mypy" scripts/lint.sh python
}

# The build leaves a core idle while it fetches the libraries.
lint_and_build() {
    lint
    build_tests
}

module_tests() {
    local module letters
    # GaleraTests is the longest module, and has one thread, so its halves start at once.
    for letters in A-O P-Z; do
        test_job "GaleraTests, $letters" --filter "^GaleraTests\\.(?i:[$letters])" --skip 'Benchmarks/'
    done
    # APITests mostly waits for timeouts, so it starts early, while others keep the cores busy.
    while read -r module; do
        test_job "$module" --filter "^$module\\." --skip 'Benchmarks/'
    done < <(echo APITests; cut -d. -f1 "$logs/tests" | grep -vxE 'APITests|GaleraTests|LabTests' | sort -ru)
    job "module structure" scripts/structure.py
    job "the test runner" Tests/Scripts/runner-test.sh
    job "the demos' work directory" Tests/Scripts/demo-test.sh
    job "the package's restart of the agent" Tests/Scripts/restart-agent-test.sh
}

# One stage, so that the tests with servers use the cores while the last module tests wait for timeouts.
quick_tests() {
    module_tests
    run_lab_tests < <(tests_of quick)
}

quick_tier() {
    stage "module tests, short simulations, and real servers: bridge, cluster, remote follower" quick_tests
    tests_of quick | require_results
    grep -v '^LabTests\.' "$logs/tests" | require_results
}

# What the slow and extended tiers share

chaos() { job "$1" "${@:2}" --no-build --seed "$seed"; } # name, command…

# root_job NAME COMMAND…: a job that creates network namespaces.
root_job() {
    if [ "$(id -u)" = 0 ] && [ -e /dev/net/tun ]; then job "$@"; else record skipped "$1" "needs root and /dev/net/tun"; fi
}

use_release_agent() { export WOLFSCALE_BINARY=$root/.build/release/wolfscale; }

# release_build_beside FUNCTION: builds the optimised agent. The function's jobs use the cores that the optimiser leaves idle.
release_build_beside() {
    local jobs_max=$(((jobs_max + 1) / 2))
    need_link_libraries
    job_seconds_max=3600 job "release build" "${swift_build[@]}" "${optimised[@]}" --product wolfscale
    "$1"
    wait_for_jobs 0
    has_passed "release build" || die "the release build failed"
    use_release_agent
}

tests_beside_build() { run_lab_tests < <(tests_of "$1" | grep -E "$beside_build" | grep -vE "$exclusive"); } # tier

# The longest jobs start first, so that no slot stays empty until the end.
remaining_tests() { # tier
    run_lab_tests < <(tests_of "$1" | grep -vE "$exclusive|$beside_build" | grep -E "$longest")
    run_lab_tests < <(tests_of "$1" | grep -vE "$exclusive|$beside_build|$longest")
}

# The slow tier

slow_tests_beside_build() {
    need_slow_test_tools
    need_patch_release $affected_release
    # Early, so that it finds no release build and takes the quick one, as it does for a newcomer.
    job quickstart env WOLFSCALE_BINARY= scripts/quickstart.sh
    root_job "the bridge's setup page, command by command" topologies/galera-bridge/follow-readme.sh
    tests_beside_build slow
    if command -v actionlint micromamba >/dev/null; then job actionlint scripts/lint.sh workflows; else
        record skipped actionlint "needs actionlint, which is installed with micromamba"
    fi
    job "alert rules" promtool test rules dashboards/alerts*.test.yml
    job "the console and the alerts on recorded states" Tests/Monitoring/replay.py
    job "the seeds that once found a bug" "$quick_build/Simulator" --regressions
    job "simulated outages beside a primary site" "$quick_build/Simulator" --only outages --seed 1 --seeds 1
}

slow_server_tests() {
    root_job "a few faults under load" scripts/chaos.sh --no-build --seed "$seed" --faults 6 --rest 5000
    root_job "the files of a release" Tests/Deploy/release-test.sh
    job "a bridge is added to a cluster in production" scripts/chaos.sh install --no-build --seed 8
    if lab_tests | grep $affected_tests >"$logs/affected"; then
        PATH=$server_folder:$PATH name_suffix=" on MariaDB $affected_release" run_lab_tests <"$logs/affected"
    else
        record failed "$affected_tests on MariaDB $affected_release" "there is no such test"
    fi
    remaining_tests slow
}

slow_tier() {
    stage "release build; quickstart, commands" release_build_beside slow_tests_beside_build
    stage "real servers: all subjects" slow_server_tests
    tests_of slow | require_results
    sed "s/$/ on MariaDB $affected_release/" "$logs/affected" | require_results
}

# The extended tier

build_previous_release() {
    if [ -n "${WOLFSCALE_LAB_PREVIOUS:-}" ]; then return; fi
    if has_git_history; then
        build_commit $previous_release
        export WOLFSCALE_LAB_PREVIOUS=$root/.build/releases/$previous_release/wolfscale
    else
        record skipped $upgrades "needs the git history"
        sed -i "/$upgrades/d" "$logs/tests"
    fi
}

need_extended_test_tools() {
    need_slow_test_tools
    need_client_drivers
    need_minio || true
    if [ "$(id -u)" = 0 ]; then with_cache_lock need_base_tree; fi
}

# The quick tier runs a tenth of their rounds. With a job for each module, they use both cores once the release is built.
fuzzers() {
    local module files
    for module in Tests/*Tests; do
        files=$(grep -rlE 'Fuzz\.(rounds|seeds)' "$module" | sed 's|.*/|/|' | paste -sd'|') || continue
        module=${module#Tests/}
        WOLFSCALE_FUZZ=full job_seconds_max=1800 test_job "fuzzers of $module" --no-parallel --filter "^$module\\..*($files)"
    done
}

extended_tests_beside_build() {
    need_extended_test_tools
    topologies
    build_previous_release
    tests_beside_build extended
    fuzzers
}

simulations() {
    low_priority_job "20 seeds of each simulation" scripts/simulate.sh --seed 1 --seeds 20
    low_priority_job "pairs of actions on a bridge" scripts/simulate.sh --no-build --pairs '*' --slice 1/1200
    low_priority_job "the simulator detects injected bugs" scripts/simulate.sh --no-build --sabotage
}

exclusive_tests() { run_lab_tests < <(tests_of extended | grep -E "$exclusive"); }

# power_job NAME COMMAND…: a run of chaos.sh that cuts the power of loop devices.
power_job() {
    if [ "$(id -u)" = 0 ] && losetup --find >/dev/null 2>&1; then job "$@" --no-build; else
        record skipped "$1" "needs root and loop devices, for power cuts"
    fi
}

faults() {
    chaos "faults of a bridge" scripts/chaos.sh bridge --rest 40000 --faults 5 --restores 2 \
        --only sourceKilled,targetFrozen,agentAKilled,linkHangs,donor
    power_job "power cuts of bridges" scripts/chaos.sh bridge --power --seed 2 --seeds 3
    power_job "power cuts and hung disks" scripts/chaos.sh --power --seed "$seed" --faults 4 \
        --only allCut,leaderDiskHangs,cutDuringCopy,twoCut
    power_job "power cuts while only the log syncs" scripts/chaos.sh --power --seed "$seed" --durability log --faults 4 \
        --only leaderCut,allCut
    # On the disk, so that kills also hit servers that are waiting for a sync.
    root_job "faults under load" env -u WOLFSCALE_LAB_DIR scripts/chaos.sh --no-build --seed "$seed" --faults 17
    chaos "faults and administrators' mistakes" scripts/chaos.sh --acts --faults 16
    # With the slow tier's seed: an empty site, and two circular pairs, with steps in a wrong order.
    job "a bridge is added to clusters in production" scripts/chaos.sh install --no-build --seed 9 --seeds 2
    chaos "overlapping commands on a bridge" scripts/chaos.sh bridge --commands 30
    chaos "wrong rows at a standby site" scripts/chaos.sh bridge --sabotage 32
    chaos "faults during DDL" scripts/chaos.sh --definitions --switchovers --rest 100000 --faults 6
    root_job "faults of WAN links" scripts/chaos.sh --no-build --seed "$seed" --wan --faults 5
    if need_minio; then
        chaos "faults during backups" scripts/chaos.sh backup --faults 4
    else
        record skipped "faults during backups" "needs MinIO, which is installed with micromamba"
    fi
}

topologies() {
    job "topology two-sites" topologies/two-sites/run-local.sh --no-build
    job "topology galera-bridge" topologies/galera-bridge/run-local.sh --demo --no-build
    job "topology galera-and-server" topologies/galera-and-server/run-local.sh --demo --no-build
    job "topology standard-ha" topologies/standard-ha/run-local.sh --demo --no-build
    root_job "topology remote-follower" topologies/remote-follower/run-local.sh --demo --no-build
}

# container_job NAME COMMAND…: a job that runs the image or the package in containers.
container_job() {
    if command -v micromamba >/dev/null; then root_job "$@"; else
        record skipped "$1" "needs Compose and Kubernetes, which are installed with micromamba"
    fi
}

deployments() {
    root_job "the tutorial, from the installed package" Tests/Tutorial/run.sh
    root_job "Ansible: a cluster" Tests/Deploy/ansible-test.sh cluster
    root_job "the tarball on Debian 11" Tests/Deploy/systems-test.sh tarball
    root_job "the .deb on Debian 13" Tests/Deploy/systems-test.sh deb
    container_job "the RPM with glibc 2.34" Tests/Deploy/systems-test.sh rpm
    container_job "Helm chart" Tests/Deploy/kubernetes-test.sh
    container_job "Compose: a bridge" Tests/Deploy/compose-test.sh bridge
    container_job "Compose: a cluster" Tests/Deploy/compose-test.sh cluster
}

extended_server_tests() {
    job "the console and the alerts on a real bridge" Tests/Monitoring/record.py
    faults
    remaining_tests extended
}

extended_tier() {
    stage "release build; topologies, upgrades, fuzzers" release_build_beside extended_tests_beside_build
    # The exclusive tests mostly wait, so the simulator is built and runs beside them.
    stage "client drivers, emulated links; long simulations" side_by_side exclusive_tests simulations
    stage "containers: Compose, Helm, Ansible" deployments
    stage "real servers: faults and the longest tests" extended_server_tests
    stage "bugs in the bridge" job "the simulator finds bugs in Sources/Galera" scripts/inject-bridge-bugs.sh
    tests_of extended | require_results
}

# Selected tests

# Keeps only the matching tests in the list, and provides what they need.
select_tests() {
    grep -P -- "$1" "$logs/tests" >"$logs/selected" || die "no test matches \"$1\"; \`swift test list\` prints all names"
    mv "$logs/selected" "$logs/tests"
    if lab_tests | grep -vE "$(tier_pattern quick)" >/dev/null; then stage "install tools" need_slow_test_tools; fi
    if grep -q $drivers "$logs/tests"; then stage "install drivers" need_client_drivers; fi
    if grep -q DeleteMarkers "$logs/tests"; then need_minio || true; fi
    if grep -q $upgrades "$logs/tests"; then stage "build the previous release" build_previous_release; fi
    if [ $release = yes ]; then
        stage "release build" build --product wolfscale
        use_release_agent
    fi
}

selected_tests() {
    if grep -qv '^LabTests\.' "$logs/tests"; then
        test_job "module tests" --filter "${filter:-$server_tests}" --skip '^LabTests\.' --skip 'Benchmarks/'
    fi
    run_lab_tests < <(lab_tests | grep -vE "$exclusive")
    jobs_max=1 run_lab_tests < <(lab_tests | grep -E "$exclusive")
}

tests_in_tree() {
    # The host's virtual environment does not work with the tree's Python.
    test_program=(scripts/lib/in-tree.sh "$tree" chroot "$tree" env -C "$root" -u WOLFSCALE_PYTHON "${test_program[@]}")
    selected_tests
}

mixed_releases() {
    local sites
    need_tree_programs
    start_job tests "an upgrade to MariaDB $series" env WOLFSCALE_LAB_NEXT="$tree_programs" scripts/lib/in-tree.sh "$tree" \
        "$quick_build/wolfscalePackageTests.xctest" --testing-library swift-testing --filter UpgradeTests
    for sites in ab b; do
        job "the bridge's setup page, $series at sites $sites" topologies/galera-bridge/follow-readme.sh "$series" $sites
    done
    job "faults under load" scripts/chaos.sh --no-build --mariadb "$series" --faults 30
}

begin_run
stage "install packages" install_packages
if [ "${tiers[0]}" = quick ] && [ -z "$filter$series" ]; then stage "lint and build" lint_and_build; else stage build build_tests; fi
if is_patch_release "$series"; then
    stage "install MariaDB $series" need_patch_release "$series"
    [ -n "$filter" ] || release=yes
    select_tests "${filter:-$bridge_tests}"
    PATH=$server_folder:$PATH
    stage "tests on MariaDB $series" selected_tests
elif [ -n "$series" ]; then
    stage "install MariaDB $series" need_tree "$series"
    [ -n "$filter" ] || release=yes
    select_tests "${filter:-$server_tests}"
    stage "tests on MariaDB $series" tests_in_tree
    [ -n "$filter" ] || stage "mixed releases" mixed_releases
elif [ -n "$filter" ]; then
    select_tests "$filter"
    stage "selected tests" selected_tests
else
    for tier in "${tiers[@]}"; do "${tier}_tier"; done
fi
