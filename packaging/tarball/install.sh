#!/bin/sh
# Installs, upgrades or removes WolfScale, with the same paths as its packages: install.sh [--uninstall]
set -eu

manifest=/usr/lib/wolfscale/installed-files
die() { printf 'error: %s\n' "$*" >&2; exit 1; }

install_files() {
    cd "$(dirname "$0")"
    usr/bin/wolfscale --version >/dev/null || die "the program does not run on this host, so nothing was installed"
    command -v systemd-sysusers >/dev/null ||
        die "this host has no systemd, so nothing was installed; run ./wolfscale from this folder instead"
    action=install
    [ ! -e $manifest ] || action=upgrade

    files=$(find usr -type f | sed 's|^|/|' | sort)
    # The files are renamed into place only when all are on disk, so that a full disk leaves the old release whole.
    for file in $files; do
        mode=644
        [ ! -x ".$file" ] || mode=755
        install -D -m $mode ".$file" "$file.new" && continue
        for copy in $files; do rm -f "$copy.new"; done
        die "cannot write $file, so nothing was installed; free some space in /usr, and run this again"
    done
    sync -f /usr/lib/wolfscale
    for file in $files; do mv -f "$file.new" "$file"; done
    [ $action = install ] || grep -vxF "$files" $manifest | xargs -r rm -f
    echo "$files" >$manifest
    sync -f /usr/lib/wolfscale
    /usr/lib/wolfscale/activate $action
}

uninstall() {
    [ -e $manifest ] || die "WolfScale was not installed from a tarball on this host, so there is nothing to remove"
    if [ -d /run/systemd/system ]; then systemctl --quiet disable --now wolfscale-proxy.service wolfscale.service; fi
    xargs rm -f <$manifest
    rm $manifest
    find /usr/lib/wolfscale /usr/share/doc/wolfscale -type d -empty -delete
    if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
    echo "WolfScale is removed. Its settings and data stay in /etc/wolfscale and /var/lib/wolfscale."
}

case "$*" in
'') command=install_files ;;
--uninstall) command=uninstall ;;
*) die "unknown option $*; run this without options to install or upgrade, or with --uninstall" ;;
esac
[ "$(id -u)" = 0 ] || die "this needs root: sudo $0 $*"
if dpkg-query --listfiles wolfscale 2>/dev/null | grep -qx /usr/bin/wolfscale || rpm --quiet --query wolfscale 2>/dev/null; then
    die "the package wolfscale is installed on this host, so nothing was changed; upgrade or remove it with the package manager"
fi
$command
