#!/usr/bin/env bash
# Shows the product on this machine. First a bridge between two Galera clusters survives a cut link and moves its primary site.
# Then a cluster of three ordinary servers loses its leader.
#   scripts/quickstart.sh [--keep] [--release] [--dir DIRECTORY]
# --keep leaves the bridge and the cluster running, and says how to reach them.
# --release builds with optimisation, which takes longer. Once there is such a build, it is always used.
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/lib/setup.sh"
# shellcheck source=scripts/lib/demo.sh
. "$root/scripts/lib/demo.sh"

keep=no
release=no
dir=
while [ $# -gt 0 ]; do
    case "$1" in
    --keep) keep=yes ;;
    --release) release=yes ;;
    --dir) shift; dir=${1:?--dir needs a directory} ;;
    *) die "unknown option $1; there are --keep, --release and --dir DIRECTORY" ;;
    esac
    shift
done

# An empty WOLFSCALE_BINARY asks for a build of these sources, also where the package is installed.
wolfscale=${WOLFSCALE_BINARY-/usr/bin/wolfscale}
if [ -x "$wolfscale" ]; then
    need_server_packages
    say "using $wolfscale"
else
    need_swift
    need_packages "${build_packages[@]}" "${server_packages[@]}"
    if [ $release = yes ] || [ -x "$root/.build/release/wolfscale" ]; then
        build --product wolfscale || die "the build failed"
        wolfscale=$root/.build/release/wolfscale
    else
        build_quickly --product wolfscale || die "the build failed"
        wolfscale=$quick_build/wolfscale
        echo "   This build is slower than the real one. To measure anything, add --release."
    fi
fi

dir=$(work_directory quickstart "$dir")

# background LOG COMMAND…: starts the command as the leader of a process group, which is $! afterwards.
background() {
    setsid "${@:2}" >>"$1" 2>&1 </dev/null &
    disown
    touch "$dir/processes/$!"
}

# Kills process groups that `background` started, and waits until their leaders are gone.
kill_groups() {
    local pid
    for pid in "$@"; do kill -KILL -- "-$pid" 2>/dev/null || true; done
    for pid in "$@"; do
        while is_running "$pid"; do sleep 0.05; done
        rm -f "$dir/processes/$pid"
    done
}
is_running() { [[ $(ps -o stat= -p "$1") = [^Z]* ]]; }

kill_everything() {
    local file
    for file in "$dir"/processes/*; do [ ! -e "$file" ] || kill_groups "${file##*/}"; done
    # An agent's database outlives it, and a bridge's agent outlives a setup that has failed.
    for file in "$dir"/?/data/run/mariadbd.pid "$dir"/*/*.data.pid; do [ ! -e "$file" ] || kill_groups "$(cat "$file")"; done
}

finish() {
    local status=$?
    trap - EXIT
    # Ends the writer.
    touch "$dir/stop"
    [ $status = 0 ] || [ $status = 130 ] || "$root/scripts/lib/diagnose.sh" "$dir" || true
    if [ $keep = no ] || [ $status != 0 ]; then
        kill_everything
        wait
        rm -rf "$dir"
        [ $status != 0 ] || say "done; everything is stopped and removed"
    fi
    exit $status
}
mkdir "$dir/processes"
trap finish EXIT
trap 'exit 130' INT TERM

say "PART 1 OF 2: a bridge between two Galera clusters (in $dir)"
# shellcheck source=scripts/quickstart/bridge.sh
. "$root/scripts/quickstart/bridge.sh"
[ $keep = yes ] || kill_everything

say "PART 2 OF 2: a strongly consistent cluster"
# shellcheck source=scripts/quickstart/cluster.sh
. "$root/scripts/quickstart/cluster.sh"

if [ $keep = yes ]; then
    describe_bridge
    describe_cluster
fi
