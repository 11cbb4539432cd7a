#!/usr/bin/env bash
# Controls the tutorial's hosts from outside them. run.sh provides it as the command `practice`.
set -euo pipefail

usage() {
    cat <<'TEXT'
  practice shell HOST           opens a root shell, such as: practice shell a1
  practice run HOST 'COMMAND'   runs a shell command as root, and passes standard input on
  practice cut-link             drops all packets between the sites
  practice restore-link
  practice power-off SITE       kills all processes of site a or b at once, or of one host, such as a2
  practice power-on SITE        boots those hosts again
TEXT
}

hosts_of() { # site or host
    podman ps --all --format '{{.Names}}' | grep "^$1" || { echo "error: there is no site or host $1" >&2; exit 1; }
}
is_cut() { [ -n "$(ip rule list priority 100)" ]; }
link_rules() { # add or delete
    ip rule "$1" priority 100 from 10.0.1.0/24 to 10.0.2.0/24 blackhole
    ip rule "$1" priority 100 from 10.0.2.0/24 to 10.0.1.0/24 blackhole
}

case "${1:-} $#" in
'shell 2') exec podman exec --interactive --tty "$2" bash --login ;;
'run 3') exec podman exec --interactive "$2" bash -c "$3" ;;
'cut-link 1') is_cut || link_rules add ;;
'restore-link 1') ! is_cut || link_rules delete ;;
'power-off 2') hosts_of "$2" | xargs --no-run-if-empty podman kill --signal KILL >/dev/null ;;
'power-on 2') hosts_of "$2" | xargs --no-run-if-empty podman start >/dev/null ;;
'--help 1') usage ;;
*) usage >&2; exit 2 ;;
esac
