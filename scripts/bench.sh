#!/usr/bin/env bash
# Measurements, as ratios within one run, in release mode.
#   scripts/bench.sh commit   [--json] [--seconds S] [--rounds N] [--threads 1,16,64] [--beside PROGRAM | --beside-encrypted]
#                             [--durability log|full] [--sync-delay MICROSECONDS]
#   scripts/bench.sh failover [--json] [--runs N] [--quick] [--fault NAME]
#   scripts/bench.sh wan      [--json] [--quick] [--backlog-mb N] [--workloads a,b] [--lines 20/0,100/0.1] [--contenders a,b]
#                             over an emulated line, beside MariaDB's own replication; needs root. --help says the rest
#   scripts/bench.sh proxy    [--json] [--seconds S] [--rounds N] [--threads 1,16,64] [--works a,b] [--idle N] [--tunnel]
#   scripts/bench.sh bridge   [--json] [--seconds S] [--rounds N] [--threads N] [--round-trip MS] [--moves N] [--switchovers N]
#                             [--parts backlog delay memory check primary] [--nodes N] [--rate N] [--gigabytes N]; all but primary need root
#                             [--cold] [--workloads single_row write_only order_entry many_indexes wide_rows cascades hot_rows]
#                             --cold: tables larger than memory, for the parts backlog and reads
#                             [--scale N]: that many times the rows
#                             [--parallel-threads N]: the standby's slave_parallel_threads
#                             [--ordinary]: servers without Galera; [--no-native]; [--beside PROGRAM]: an earlier agent
#   scripts/bench.sh follower [--json] [--seconds S] [--rounds N]   a follower and a restore, with tables larger than memory
#   scripts/bench.sh copy     [--json] [--gigabytes N] [--clients N]
#   scripts/bench.sh site-copy [--json] [--gigabytes N] [--nodes N] [--megabits N] [--cuts N] [--row-bytes N] [--resync ROWS] [--drill ROWS]
#   scripts/bench.sh large-copy [--json] [--parts sql physical restore compare scale] [--rows N] [--gigabytes N]
#                             compare: resync and verify on a slow disk, beside pt-table-checksum [--rounds N] [--beside PROGRAM] [--no-read-ahead]
#                             scale: seed, verify, resync, drill and restore, with a tenth of the site and with all [--tables N]
#   scripts/bench.sh site-backup [--json] [--gigabytes N] [--tables N] [--rounds N] [--single-site]
#   scripts/bench.sh restore  [--json] [--gigabytes N] [--nodes N]
#   scripts/bench.sh sites    [--moves N] [--disasters N] [--witness]
#   scripts/bench.sh log | link   the log's and the links' code alone, without servers. WAL_BENCHMARK is the log's size in GB;
#                             LINK_BENCHMARK_FILE names a binlog to send
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/lib/setup.sh"

case "${1:-}" in
commit | copy | failover | proxy | wan | bridge | follower | site-copy | large-copy | site-backup | restore | sites) bench=bench-$1 ;;
log | link)
    need_build_packages
    # These need the modules' internals, so they are in the test bundle. Its release build must not replace the product's.
    WAL_BENCHMARK=${WAL_BENCHMARK:-1} LINK_BENCHMARK=1 exec swift test --package-path "$root" -c release \
        --scratch-path "$root/.build-benchmarks" --no-parallel --filter "${1^}(Bytes)?Benchmarks"
    ;;
*) die "which measurement: scripts/bench.sh commit | copy | failover | proxy | wan | bridge | follower | site-copy | large-copy | site-backup | restore | sites | log | link" ;;
esac
[ "$1" != large-copy ] || need_packages galera-arbitrator-4 mydumper zstd percona-toolkit libdbd-mysql-perl >&2
[ "$1" != proxy ] || need_packages haproxy >&2
shift
{ need_build_packages; need_server_packages; need_packages sysbench iproute2; build --product wolfscale; build --product wolfscale-lab; } >&2
bin=$(bin_path)
WOLFSCALE_BINARY=$bin/wolfscale exec "$bin/wolfscale-lab" "$bench" "$@"
