#!/usr/bin/env bash
# Makes a release of $WOLFSCALE_BINARY, and runs a bridge from it on other systems than the one that built it. Needs root.
#   tarball    the agents' hosts are Debian 11
#   rpm        they are Debian 11 with RHEL 9's glibc 2.34 and OpenSSL 3. Its rpm and its other libraries are no newer than RHEL 9's
#   deb        they are Debian 13. This also makes and runs the image
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/../../scripts/lib/setup.sh"
# shellcheck source=scripts/lib/containers.sh
. "$root/scripts/lib/containers.sh"
# shellcheck source=scripts/lib/test-tools.sh
. "$root/scripts/lib/test-tools.sh"

format=${1:-}
case $format in
tarball | rpm) suite=bullseye packages=libcurl4,libexpat1,rpm ;;
deb) suite=trixie packages=libcurl4t64,libexpat1 ;;
*) die "name a format: tarball, rpm or deb" ;;
esac
system=$container_cache/$suite

need_system() {
    [ ! -e "$system/complete" ] || return 0
    say "installing $suite"
    rm -rf "$system"
    quietly unshare --mount --pid --fork debootstrap --variant=minbase \
        --include="systemd,systemd-sysv,dbus,mariadb-client,$packages" $suite "$system"
    truncate --size 0 "$system/etc/apt/sources.list" "$system/etc/machine-id"
    touch "$system/complete"
}
need_packages debootstrap rpm dpkg-dev binutils chrpath xz-utils
with_cache_lock need_system
[ "$format" != rpm ] || need_conda_package sysroot-2.34 sysroot_linux-64=2.34 || die "glibc 2.34 is installed with micromamba"
begin_host_test "$@"

on() { podman exec --interactive "$@"; } # host, command…
sql() { on "galera-$1" mariadb --skip-column-names --execute "$2"; } # site, statement
agent_pid() { on "$1" systemctl show --property MainPID --value wolfscale; } # host
on_failure() { for site in a b; do on bridge-$site journalctl --no-pager --lines 30 --unit wolfscale | cut -c1-400; done; }

start_host() { # name, image or --rootfs FOLDER
    quietly podman run --detach --name "$1" --hostname "$1" --systemd always --cap-add SYS_ADMIN --network hosts \
        --volume "$work/release:/release:ro" --volume "$work/backups:/backups" "${@:2}" /sbin/init
}

# The administrator logs in with ed25519, for which the client library needs a plugin.
start_galera() { # site
    eventually "galera-$1 has booted" 180 on "galera-$1" systemctl is-active mariadb
    printf '%s\n' '[mariadb]' bind_address=0.0.0.0 log_bin=binlog log_slave_updates=ON binlog_format=ROW wsrep_on=ON \
        wsrep_provider=/usr/lib/galera/libgalera_smm.so wsrep_cluster_address=gcomm:// plugin_load_add=auth_ed25519 |
        on "galera-$1" tee /etc/mysql/mariadb.conf.d/70-galera.cnf >/dev/null
    on "galera-$1" sh -c 'systemctl stop mariadb.socket mariadb && galera_new_cluster'
    sql "$1" "GRANT ALL ON *.* TO root@'%' IDENTIFIED VIA ed25519 USING PASSWORD('secret') WITH GRANT OPTION"
}

# Gives the agents' hosts what the format may rely on, and no more.
prepare_system() {
    local libraries=$work/system/lib/x86_64-linux-gnu
    cp -a "$system" "$work/system"
    case $format in
    tarball) rm -r "$work/system/usr/lib/x86_64-linux-gnu/libmariadb3/plugin" ;;
    rpm)
        rm "$libraries"/*-2.31.so
        cp --remove-destination --dereference "$root"/.build/sysroot-2.34/*/sysroot/lib64/*.so.* \
            /usr/lib/x86_64-linux-gnu/lib{ssl,crypto}.so.3 "$libraries"
        ln -sf /lib/x86_64-linux-gnu/ld-linux-x86-64.so.2 "$work/system/lib64/"
        ldconfig -r "$work/system" -X
        check "the system has glibc 2.34" grep -q 'version 2\.34' <(chroot "$work/system" /lib/x86_64-linux-gnu/libc.so.6)
        ;;
    esac
}

install_or_upgrade() { # host
    case $format in
    tarball) on "$1" sh -c 'tar -C /root -xf /release/*-linux-*.tar.gz && /root/wolfscale-*/install.sh' ;;
    # Debian's rpm does not know the installed libraries. release-test.sh checks the dependencies.
    rpm) on "$1" sh -c 'rpm --install --replacepkgs --nodeps /release/*.rpm' ;;
    deb) on "$1" sh -c 'apt-get install --yes --reinstall --no-install-recommends /release/*.deb' ;;
    esac
}

uninstall() { # host
    case $format in
    tarball) on "$1" sh -c '/root/wolfscale-*/install.sh --uninstall' ;;
    rpm) on "$1" rpm --erase wolfscale ;;
    deb) on "$1" apt-get remove --yes wolfscale ;;
    esac
}

set_up_site() { # site, number, options of wolfscale-setup…
    check "the $format is installed on bridge-$1" install_or_upgrade "bridge-$1"
    on "bridge-$1" sh -c 'cat >/etc/wolfscale/wolfscale.toml' <<TOML
[node]
id = "bridge-$1"
advertise_address = "bridge-$1:7654"
[replication]
mode = "async"
[database]
user = "wolfscale"
password_file = "/etc/wolfscale/password"
[[galera.endpoint]]
host = "galera-$1"
[relay]
bind_address = "0.0.0.0:7656"
advertise_address = "bridge-$1:7656"
[backup]
destination = "/backups"
TOML
    check "site $1 is prepared" on "bridge-$1" wolfscale bridge prepare --number "$2" <<<secret
    check "its agent starts" on "bridge-$1" wolfscale-setup --yes "${@:3}"
}

site_state() { on "bridge-$1" wolfscale status --json | jq -r .database.state; } # site
row_crosses() { # from, to, id
    eventually "site $1 takes a write" 60 sql "$1" "INSERT INTO shop.items VALUES ($3)"
    eventually "site $2 has $3 rows" 120 prints "$3" sql "$2" "SELECT COUNT(*) FROM shop.items"
}

# Only the tarball has to find its own program again, which a trial restore does. That needs a server of the nodes' release.
restore_with_tarball() {
    on galera-a sh -c 'tar -C /opt -xf /release/*-linux-*.tar.gz'
    printf '%s\n' '[node]' 'id = "trial"' 'data_dir = "/tmp/trial"' '[backup]' 'destination = "/backups"' |
        on galera-a tee /tmp/wolfscale.toml >/dev/null
    chmod -R a+rX "$work/backups"
    check "the backup is restored by a tarball that is not installed" \
        on --user mysql --workdir /tmp galera-a sh -c '/opt/wolfscale-*/wolfscale backup check'
}

make_release() { CONTAINER_ENGINE=podman quietly "$root/scripts/release.sh" --binary "$WOLFSCALE_BINARY" --output "$work/release" --fast "$@"; }

if [ "$format" = deb ]; then
    make_release --base "$base_image"
    loaded=$(podman load --quiet --input "$work"/release/*-image-*.tar.xz)
    check_equal "the image's version" "$("$WOLFSCALE_BINARY" --version)" "$(podman run --rm --network none "${loaded##* }" --version)"
else
    make_release --no-image
fi

prepare_system
install -d -m 777 "$work/backups"
quietly podman network create hosts
for site in a b; do
    start_host galera-$site "$base_image"
    start_host bridge-$site --rootfs "$work/system:O"
done
for site in a b; do start_galera $site; done
sql a "CREATE DATABASE shop; CREATE TABLE shop.items (id INT PRIMARY KEY); INSERT INTO shop.items VALUES (1)"

set_up_site a 1
eventually "site a is the primary" 60 prints primary site_state a
token=$(on bridge-a wolfscale cert token | grep -oE '[A-Za-z0-9_.:-]{20,}' | head -n 1)
set_up_site b 2 --join bridge-a:7654 --token "$token"
row_crosses a b 2
check "the link demands a certificate" grep -q 'Requested Signature Algorithms' \
    <(openssl s_client -connect "$(podman inspect --format '{{.NetworkSettings.Networks.hosts.IPAddress}}' bridge-a):7654" 2>&1 </dev/null)

eventually "a backup is made" 120 on bridge-a wolfscale backup now
[ "$format" != tarball ] || restore_with_tarball
eventually "a switchover to site b" 120 on bridge-a wolfscale switchover --to bridge-b --yes
row_crosses b a 3

before=$(agent_pid bridge-a)
check "an upgrade" install_or_upgrade bridge-a
check "it has restarted the agent" test "$(agent_pid bridge-a)" -gt "$before"
row_crosses b a 4

check "a removal" uninstall bridge-a
check_equal "the agent's process" 0 "$(agent_pid bridge-a)"
check "the program is gone, and the data stays" on bridge-a sh -c '! test -e /usr/lib/wolfscale && test -d /var/lib/wolfscale/bridge-a'
