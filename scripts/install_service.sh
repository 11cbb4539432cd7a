#!/usr/bin/env bash
# Installs the Debian package on this host and sets the host up: scripts/install_service.sh [node|proxy] [OPTIONS]
# Takes the options of wolfscale-setup and asks for the rest. A host that is set up already is upgraded.
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/lib/setup.sh"

recommends=--install-recommends
case "${1:-}" in
node) shift ;;
proxy) set -- --proxy "${@:2}"; recommends=--no-install-recommends ;;    # a proxy needs no MariaDB
esac
case " $* " in
*' -h '* | *' --help '*) exec "$root/packaging/wolfscale-setup" "$@" ;;
esac

as_root() {
    if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo "$@"; fi
}

# The installer of earlier releases put the program and its service elsewhere, where they would hide the package's.
remove_previous_installation() {
    local unit=/etc/systemd/system/wolfscale.service
    grep -qs '^ExecStart=/opt/wolfscale/wolfscale ' $unit || return 0
    say "replacing the installation in /opt/wolfscale; its configuration stays"
    as_root rm -f $unit /opt/wolfscale/wolfscale /usr/local/bin/wolfscale
    as_root systemctl daemon-reload
    as_root systemctl --quiet enable wolfscale
    as_root /usr/lib/wolfscale/restart-agent
}

package=$root/wolfscale.deb
if [ ! -e "$package" ] || [ -n "$(find "$root/Sources" "$root/docs" "$root/packaging" "$root/Package.swift" -newer "$package" -print -quit)" ]; then
    "$root/scripts/package.sh"
fi
say "installing $package"
as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y "$recommends" "$package"
remove_previous_installation

as_root wolfscale-setup "$@"
