# Shared by the scripts that run servers on this machine: the quickstart and the topologies.
# shellcheck shell=bash

# Creates and prints an empty folder, which the script may remove in the end. That is the user's choice only if nothing is in it.
work_directory() { # name, the user's choice or ""
    if [ -n "$2" ] && [ -z "$(ls -A "$2" 2>/dev/null)" ]; then
        mkdir -p "$2" && realpath "$2"
    else
        mktemp -d "$(realpath "${2:-${WOLFSCALE_LAB_DIR:-/tmp}}")/wolfscale-$1.XXXXXX"
    fi
}

# Prints a port on which nobody listens, and which no such script has claimed. A claim is a link to the script's folder, so it
# ends with that folder. The range lies below that of the Swift tests (FreePort).
free_port() {
    local port claims=/tmp/wolfscale-ports-$UID
    mkdir -p "$claims"
    find "$claims" -xtype l -delete 2>/dev/null || true
    while :; do
        port=$((5000 + RANDOM % 5000))
        ln -sT "${dir:?}" "$claims/$port" 2>/dev/null || continue
        (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null || { echo $port; return; }
    done
}

wait_for() { # what, seconds, command…
    local what=$1 deadline=$((SECONDS + $2)) polls=0
    shift 2
    printf '   %s ' "$what"
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $deadline ] || { echo; die "timed out waiting until $what"; }
        [ $((polls++ % 5)) != 0 ] || printf .
        sleep 0.1
    done
    echo ' yes'
}
