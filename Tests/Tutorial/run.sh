#!/usr/bin/env bash
# Follows docs/tutorial.md on containers that boot systemd, and compares each command's output with the page. Needs root.
#   Tests/Tutorial/run.sh                       the test
#   Tests/Tutorial/run.sh --update              rewrites the page's transcripts from this run
#   Tests/Tutorial/run.sh --hosts [--nodes N]   only starts the hosts, with N Galera nodes per site, until Ctrl-C or SIGTERM
# The hosts get the package of WOLFSCALE_BINARY, or the one that `--package FILE` names.
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/../../scripts/lib/setup.sh"
# shellcheck source=scripts/lib/containers.sh
. "$root/scripts/lib/containers.sh"

here=$root/Tests/Tutorial page=$root/docs/tutorial.md
arguments=("$@") mode=check nodes=1
while [ $# -gt 0 ]; do
    case $1 in
    --update) mode=update ;;
    --hosts) mode=hosts ;;
    --nodes) shift; nodes=${1:?--nodes needs a number} ;;
    --package) shift; WOLFSCALE_PACKAGE=${1:?--package needs a file} ;;
    *) die "unknown option $1; there are --update, --hosts, --nodes N and --package FILE" ;;
    esac
    shift
done
[[ $nodes =~ ^[1-5]$ ]] || die "--nodes takes a number from 1 to 5"
[ "$nodes" = 1 ] || [ $mode = hosts ] || die "--nodes needs --hosts, because the page shows one node per site"

# Outside the namespaces: the hosts live as long as this process holds their standard input open.
supervise_hosts() {
    local lifeline hosts_pid
    # Through this descriptor, the script in the namespaces learns its process id outside them.
    exec {TUTORIAL_OUTER_PROC}</proc
    export TUTORIAL_OUTER_PROC
    # shellcheck disable=SC2034 # The trap closes it.
    exec {lifeline}> >(begin_host_test "${arguments[@]}")
    hosts_pid=$!
    trap 'exec {lifeline}>&-; wait $hosts_pid || true; exit 0' INT TERM
    wait $hosts_pid
    exit
}

need_packages python3
[ $mode != hosts ] || [ -n "${WOLFSCALE_CONTAINER_WORK:-}" ] || supervise_hosts
begin_host_test "${arguments[@]}"
# shellcheck source=Tests/Tutorial/hosts.sh
. "$here/hosts.sh"

# Writes the command `practice`, which runs practice.sh through a prefix, such as one that enters the namespaces.
install_practice_command() { # prefix…
    mkdir "$work/bin"
    {
        echo '#!/usr/bin/env bash'
        printf '%q ' exec "$@" env "CONTAINERS_CONF=$CONTAINERS_CONF" "CONTAINERS_STORAGE_CONF=$CONTAINERS_STORAGE_CONF" "$here/practice.sh"
        echo '"$@"'
    } | install /dev/stdin "$work/bin/practice"
}

start_hosts "$nodes" "$page"
if [ $mode = hosts ]; then
    read -r outer_pid _ <"/proc/self/fd/$TUTORIAL_OUTER_PROC/self/stat"
    install_practice_command nsenter --target "$outer_pid" --mount --net --pid
    cat <<TEXT

The hosts are ready: $(host_names | xargs). Each has the package in /root/wolfscale.deb, not yet installed.
The database's root password is in /root/password. /mnt/backup is shared by all hosts.
In another terminal, as root:

  export PATH=$work/bin:\$PATH

$("$here/practice.sh" --help)

Ctrl-C or SIGTERM removes the hosts and their data.
TEXT
    while read -r; do :; done
else
    install_practice_command
    PATH=$work/bin:$PATH python3 -B "$here/follow.py" $mode "$page"
fi
