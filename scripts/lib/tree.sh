# MariaDB of another Debian release on this machine, in a tree of its own that is kept between runs. Needs root.
# shellcheck shell=bash
: "${root:?}"

# A tree is installed again when this list changes.
tree_packages=(
    mariadb-server mariadb-client mariadb-backup galera-4 galera-arbitrator-4 socat
    libsqlite3-0 liblz4-1 libzstd1 libxml2 libexpat1 libmariadb3 ca-certificates
    sysbench haproxy iproute2 nftables procps openssl curl jq faketime strace e2fsprogs xfsprogs gcc libc6-dev
    libdbd-mysql-perl libdbd-mariadb-perl php-cli php-mysql
    python3 python3-boto3 python3-prometheus-client python3-pymysql python3-mysqldb python3-sqlalchemy python3-django
)

# Makes the tree for a series of MariaDB, and sets `tree` to its path.
need_tree() { # 10.11 | 11.8
    local suite
    case "$1" in
    10.11) suite=bookworm ;;
    11.8) suite=trixie ;;
    *) die "there is no Debian release with MariaDB $1; there are 10.11 and 11.8" ;;
    esac
    tree=$root/.build/trees/$suite
    [ "$(id -u)" = 0 ] || die "MariaDB $1 runs in a Debian tree of its own, which needs root"
    if [ "$(cat "$tree/complete" 2>/dev/null)" != "${tree_packages[*]}" ]; then
        need_packages debootstrap
        say "installing MariaDB $1 into $tree"
        rm -rf "$tree"
        mkdir -p "$tree"
        debootstrap --variant=minbase --include="$(IFS=,; echo "${tree_packages[*]}")" "$suite" "$tree" >"$tree.log" 2>&1 ||
            { tail -n 20 "$tree.log" >&2; die "debootstrap failed; see $tree.log"; }
        echo "${tree_packages[*]}" >"$tree/complete"
    fi
    update_tree_file etc/resolv.conf "$(cat /etc/resolv.conf)"
    update_tree_file etc/hosts "$(cat /etc/hosts; grep -qw "$(hostname)" /etc/hosts || echo "127.0.0.1 $(hostname)")"
}

# Writes a file only if it differs, because other jobs may be reading it.
update_tree_file() { # path, content
    [ "$(cat "$tree/$1" 2>/dev/null)" = "$2" ] || echo "$2" >"$tree/$1"
}

# Runs a command in a mount namespace of its own, in which the tree has this machine's devices, /tmp and this project.
with_tree() {
    local toolchain
    toolchain=$(dirname "$(dirname "$(dirname "$(readlink -f "$(command -v swift)")")")")
    # shellcheck disable=SC2016
    tree=$tree root=$root toolchain=$toolchain unshare -m bash -c '
        set -e
        mount --make-rprivate /
        # A mount of its own: programs that change mounts need one as their root.
        mount --bind "$tree" "$tree"
        mount -t proc proc "$tree/proc"
        for folder in /dev /sys /tmp "$toolchain" "$root"; do
            mkdir -p "$tree$folder"
            mount --rbind "$folder" "$tree$folder"
        done
        exec "$@"' with_tree "$@"
}

# Runs a command inside the tree.
in_tree() { with_tree chroot "$tree" "$@"; }

# Makes programs that run the servers of the tree from outside, and sets `tree_programs` to their folder. For with_tree.
need_tree_programs() {
    local program
    tree_programs=$tree.programs
    mkdir -p "$tree_programs"
    for program in mariadbd mariadb mariadb-admin mariadb-backup mariadb-dump mariadb-install-db mariadb-upgrade mbstream; do
        # With a PATH of its own: the caller's may begin with the folder of these programs.
        printf '#!/bin/sh\nexec chroot %s /usr/bin/env PATH=/usr/sbin:/usr/bin:/sbin:/bin %s "$@"\n' "$tree" "$program" \
            >"$tree_programs/$program"
        chmod +x "$tree_programs/$program"
    done
}
