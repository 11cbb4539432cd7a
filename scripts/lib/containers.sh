# Runs a test with real containers, without a registry and without touching this machine's network. Needs root.
#
# A test installs its own tools, and then calls `begin_container_test "$@"`. From there on it has no network, and:
#   podman         with containers, networks and volumes of its own, which are removed however the test ends
#   $work          a folder, which is removed too
#   $package       the Debian package of $WOLFSCALE_BINARY
#   $image         the image that scripts/image.sh builds from that package; also tagged wolfscale:latest
#   $base_image    Debian 12 with MariaDB, systemd, sshd, Python and the package's dependencies, but without the package
# The last three are cached in ${WOLFSCALE_CONTAINER_CACHE:-.build/containers}, and shared by tests that run at the same time.
# A test that needs no $image calls `begin_host_test "$@"` instead. WOLFSCALE_PACKAGE names a package to use instead of packing one.
# shellcheck shell=bash
: "${root:?}"

container_cache=$(realpath -m "${WOLFSCALE_CONTAINER_CACHE:-$root/.build/containers}")

container_tools=(podman runc netavark aardvark-dns catatonit iptables iproute2 debootstrap curl jq)

# The base image, in three steps, so that the size of the second can be measured.
mariadb_packages=(mariadb-server mariadb-backup)
agent_packages=(
    libcurl4 libexpat1 libmariadb3 libsqlite3-0 ca-certificates tini systemd-standalone-sysusers systemd-standalone-tmpfiles
)
host_packages=(systemd systemd-sysv dbus openssh-server sudo python3 python3-apt xz-utils galera-arbitrator-4 less nano)

fingerprint() { sha256sum | cut -c1-12; }
base_id=$(echo "${mariadb_packages[*]}, ${agent_packages[*]}, ${host_packages[*]}" | fingerprint)
base_folder=$container_cache/base-$base_id
base_image=localhost/wolfscale-base:$base_id

# Runs the calling script again, in namespaces of its own. Returns only there.
begin_host_test() { # the script's arguments
    [ -n "${WOLFSCALE_CONTAINER_WORK:-}" ] || run_in_namespaces "$@"
    work=$WOLFSCALE_CONTAINER_WORK
    package=${WOLFSCALE_PACKAGE:-$container_cache/$WOLFSCALE_CONTAINER_BUILD.deb}
    isolate_podman
    with_cache_lock need_base_image
    use_own_storage
    trap end_container_test EXIT
    trap 'exit 130' INT TERM ABRT
}

begin_container_test() { # the script's arguments
    begin_host_test "$@"
    image=localhost/wolfscale:$WOLFSCALE_CONTAINER_BUILD
    with_cache_lock need_agent_image
    use_own_storage
    podman tag "$image" wolfscale:latest
}

run_in_namespaces() {
    [ "$(id -u)" = 0 ] || die "this runs containers in namespaces of its own, which needs root"
    if [ -n "${WOLFSCALE_PACKAGE:-}" ]; then
        [ -f "$WOLFSCALE_PACKAGE" ] || die "there is no package $WOLFSCALE_PACKAGE"
        WOLFSCALE_PACKAGE=$(realpath "$WOLFSCALE_PACKAGE")
        export WOLFSCALE_PACKAGE
    else
        [ -x "${WOLFSCALE_BINARY:-}" ] || die "set WOLFSCALE_BINARY to an agent that was built with --static-swift-stdlib"
    fi
    WOLFSCALE_CONTAINER_BUILD=$(cd "$root" &&
        find "${WOLFSCALE_PACKAGE:-$WOLFSCALE_BINARY}" scripts/{image,package}.sh deploy/container packaging -type f | sort |
        xargs -d '\n' cat | cat - <(echo "$base_id") | fingerprint)
    with_cache_lock need_base_tree
    [ -n "${WOLFSCALE_PACKAGE:-}" ] || with_cache_lock need_agent_package
    # Not on the test runner's tmpfs: files there would count against the containers' memory limits.
    WOLFSCALE_CONTAINER_WORK=$(mktemp -d /tmp/wolfscale-containers.XXXXXX)
    export WOLFSCALE_CONTAINER_BUILD WOLFSCALE_CONTAINER_WORK
    trap 'rm -rf "$WOLFSCALE_CONTAINER_WORK"' EXIT
    # The test runner aborts a stalled job. Only the inner script may end at that, because it prints the containers' logs.
    trap : ABRT
    # The script is process 1 there, so the kernel ends everything that it leaves behind.
    env --ignore-signal=ABRT unshare --net --mount --pid --mount-proc --kill-child env --default-signal=ABRT "$BASH" "$0" "$@"
    exit
}

end_container_test() {
    local status=$? container
    trap - EXIT
    set +e
    if [ $status != 0 ]; then
        for container in $(podman ps --all --format '{{.Names}}'); do
            echo "--- $container: $(podman inspect --format '{{.State.Status}}, exit code {{.State.ExitCode}}' "$container")"
            podman logs --tail 40 "$container" 2>&1 | cut -c1-400
        done
        if declare -F on_failure >/dev/null; then on_failure; fi
    fi
    # Control groups are the only thing that would outlive the namespaces.
    podman pod rm --all --force --time 0 >/dev/null 2>&1
    podman rm --all --force --time 0 >/dev/null 2>&1
    exit $status
}

# The cache

with_cache_lock() { # command…
    mkdir -p "$container_cache"
    (flock 9; "$@") 9>"$container_cache/lock"
}

# Prints a command's output only if it fails.
quietly() { # command…
    local output
    output=$("$@" 2>&1) || die "$(tail -n 30 <<<"$output")"$'\n'"this failed: $*"
}

# The slow part, which needs no agent. So `with_cache_lock need_base_tree` may run while the agent is built.
need_base_tree() {
    need_packages "${container_tools[@]}"
    [ -e "$base_folder/complete" ] || install_base_tree
}

need_agent_package() {
    local file=$container_cache/$WOLFSCALE_CONTAINER_BUILD.deb
    [ ! -e "$file" ] || return 0
    "$root/scripts/package.sh" --fast --binary "$WOLFSCALE_BINARY" --output "$file.new"
    mv "$file.new" "$file"
}

install_base_tree() {
    local tree=$base_folder/tree
    say "installing Debian 12 and MariaDB for the base image"
    rm -rf "$base_folder"
    mkdir -p "$tree/etc/dpkg/dpkg.cfg.d"
    echo force-unsafe-io >"$tree/etc/dpkg/dpkg.cfg.d/no-sync"
    quietly unshare --mount --pid --fork debootstrap --variant=minbase bookworm "$tree"
    printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$tree/usr/sbin/policy-rc.d"
    # Keeps the id of the image's user from being given to systemd's.
    in_base_tree useradd --system --uid 999 --user-group reserved
    in_base_tree apt-get update
    # The time to import the image grows with its size.
    printf '[mariadbd]\ninnodb_log_file_size = 4M\n' | install -D -m 644 /dev/stdin "$tree/etc/mysql/conf.d/small.cnf"
    install_in_base_tree "${mariadb_packages[@]}"
    base_tree_files >"$base_folder/mariadb-files"
    install_in_base_tree "${agent_packages[@]}"
    base_tree_files | comm -13 "$base_folder/mariadb-files" - |
        tar -C "$tree" --create --no-recursion --files-from - | gzip | wc -c >"$base_folder/agent-dependencies-bytes"
    install_in_base_tree "${host_packages[@]}"
    in_base_tree userdel reserved
    in_base_tree apt-get clean
    find "$tree"/usr/share/{doc,locale,man} -type f -delete
    # Without sources, `apt-get update` succeeds offline. Without an id, each container that boots makes its own.
    truncate --size 0 "$tree/etc/apt/sources.list" "$tree/etc/machine-id" "$tree/etc/resolv.conf"
    rm -rf "$tree"/var/lib/apt/lists/* "$tree/usr/sbin/policy-rc.d" "$tree/var/lib/dbus/machine-id" "$tree/etc/hostname"
    touch "$base_folder/complete"
}

# MariaDB's package looks for running servers to stop, so it must not see this machine's processes.
in_base_tree() { quietly unshare --pid --fork --mount-proc --root="$base_folder/tree" env DEBIAN_FRONTEND=noninteractive LC_ALL=C "$@"; }
install_in_base_tree() { in_base_tree apt-get install --yes --no-install-recommends "$@"; }
base_tree_files() { (cd "$base_folder/tree" && find etc usr | sort); }

need_base_image() {
    use_storage "$container_cache/storage"
    if ! podman image exists "$base_image"; then
        say "importing the base image"
        tar -C "$base_folder/tree" --create . |
            quietly podman import --change 'ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin' - "$base_image"
        rm -rf "$base_folder/tree"
    fi
}

need_agent_image() {
    use_storage "$container_cache/storage"
    podman image exists "$image" && return
    say "building the image"
    CONTAINER_ENGINE=podman quietly "$root/scripts/image.sh" --base "$base_image" --package "$package" --tag "$image"
}

# Podman

isolate_podman() {
    local folder
    ip link set lo up
    # Podman keeps locks, sockets and caches in these folders, whatever its configuration says.
    for folder in /run /dev/shm /var/lib/containers; do
        mount --mkdir -t tmpfs tmpfs $folder
    done
    # Unknown names fail at once, inside the namespace. Podman would replace a loopback address by public resolvers.
    ip address add 192.0.2.53/32 dev lo
    echo "nameserver 192.0.2.53" >/run/resolv.conf
    if [ -e /etc/resolv.conf ]; then mount --bind /run/resolv.conf /etc/resolv.conf; fi
    export CONTAINERS_CONF=$work/containers.conf
    # runc works with every layout of control groups. The default limits may be above this machine's.
    cat >"$CONTAINERS_CONF" <<TEXT
[containers]
default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=4096:4096"]
log_driver = "k8s-file"

[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"

[network]
network_backend = "netavark"
network_config_dir = "$work/networks"
TEXT
}

use_own_storage() { use_storage "$work/storage" "$container_cache/storage"; }

use_storage() { # folder, a read-only folder with more images
    export CONTAINERS_STORAGE_CONF=$work/storage.conf
    cat >"$CONTAINERS_STORAGE_CONF" <<TEXT
[storage]
driver = "overlay"
graphroot = "$1"
runroot = "/run/containers/storage-$(fingerprint <<<"$1")"

[storage.options]
additionalimagestores = [${2:+\"$2\"}]
TEXT
}

# Assertions

# Repeats the command until it succeeds, and prints how long that took. After the time limit, fails with its last output.
eventually() { # what, seconds, command…
    local what=$1 begun=$SECONDS limit=$2 output
    shift 2
    until output=$("$@" 2>&1); do
        [ $((SECONDS - begun)) -lt "$limit" ] || die "not within $limit s: $what"$'\n'"$output"
        sleep 1
    done
    echo "   ok  $what ($((SECONDS - begun)) s)"
}

check() { # what, command…
    local output
    output=$("${@:2}" 2>&1) || die "not true: $1"$'\n'"$output"
    echo "   ok  $1"
}

check_equal() { # what, expected, actual
    [ "$2" = "$3" ] || die "$1: expected \"$2\", got \"$3\""
    echo "   ok  $1: $3"
}

# Succeeds if the command does, and prints exactly that text. For `eventually`.
prints() { # text, command…
    local output
    output=$("${@:2}") || return
    [ "$output" = "$1" ] || { echo "expected \"$1\", got \"$output\""; return 1; }
}
