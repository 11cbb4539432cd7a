# Installs what only the slow and extended tiers need: client drivers, a browser, other servers, and the previous release.
# shellcheck shell=bash
: "${root:?}"

need_slow_test_tools() {
    need_packages sysbench iproute2 nftables faketime strace e2fsprogs xfsprogs chromium haproxy galera-arbitrator-4 openssh-client \
        rpm rpmlint dpkg-dev binutils chrpath "${container_tools[@]:?}"
    need_python_clients
    need_unpacked nginx usr/sbin/nginx
    need_unpacked prometheus usr/bin/promtool
    export WOLFSCALE_NGINX=$root/.build/nginx/usr/sbin/nginx
    PATH=$PATH:$root/.build/prometheus/usr/bin
}

# PyPI's drivers and frameworks, in a virtual environment.
need_python_clients() {
    need_packages python3-venv python3-dev gcc
    local environment=$root/.build/clients
    if [ ! -e "$environment/complete" ]; then
        say "installing Python's drivers"
        rm -rf "$environment"
        python3 -m venv "$environment"
        "$environment/bin/pip" install -q --disable-pip-version-check --no-compile PyMySQL mysqlclient \
            mysql-connector-python mariadb SQLAlchemy Django prometheus_client boto3
        touch "$environment/complete"
    fi
    export WOLFSCALE_PYTHON=$environment/bin/python
}

# The other drivers of DriverMatrixTests: Debian's, and a newer Connector/C.
need_client_drivers() {
    need_packages libdbd-mysql-perl libdbd-mariadb-perl php-cli php-mysql default-jre-headless ecj libmariadb-java \
        golang-go golang-github-go-sql-driver-mysql-dev ruby ruby-mysql2 nodejs node-mysql
    # Debian 12 has 3.3. Releases from 3.4 on verify the server's certificate, and 3.4.2 is the strictest of them.
    if need_conda_package connector-c mariadb-connector-c=3.4.2; then
        export WOLFSCALE_CONNECTOR_C=$root/.build/connector-c
    fi
}

# Unpacks a package into .build, since installing it would start a server.
need_unpacked() { # package, a program in it
    local folder=$root/.build/$1
    mkdir -p "$folder"
    [ -x "$folder/$2" ] || (cd "$folder" && apt-get download -qq "$1" 2>&1 && dpkg-deb -x "$1"_*.deb .) >"$folder.log" ||
        die "cannot download the package $1: $(cat "$folder.log")"
}

is_patch_release() { [[ $1 = *.*.* ]]; } # 11.8 | 10.11.18

# Unpacks the server of another patch release into .build, and sets `server_folder`, for the front of PATH. The clients, the plugins
# and Galera remain the installed ones.
need_patch_release() { # 10.11.18
    local folder=$root/.build/mariadb-$1 version draft
    [[ $1 = 10.11.* ]] || die "only patch releases of MariaDB 10.11 can be chosen; for another series, give two numbers, as 11.8"
    server_folder=$folder/usr/sbin
    [ ! -x "$server_folder/mariadbd" ] || return 0
    version=$(archived_server_version "$1")
    if [ -z "$version" ] && [ "$(id -u)" = 0 ]; then
        apt-get update -qq
        version=$(archived_server_version "$1")
    fi
    [ -n "$version" ] || die "apt's sources have no mariadb-server-core $1. Debian removes a package some time after it is replaced." \
        "Download it from snapshot.debian.org, and unpack it with: dpkg-deb -x FILE $folder"
    say "unpacking MariaDB $1 into $folder"
    mkdir -p "$root/.build"
    draft=$(mktemp -d "$folder.XXXX")
    chmod 755 "$draft"
    (cd "$draft" && apt-get download -qq "mariadb-server-core=$version" && dpkg-deb -x ./*.deb . && rm ./*.deb) >"$folder.log" 2>&1 ||
        { rm -rf "$draft"; die "cannot download mariadb-server-core $version; try \`apt-get update\`: $(cat "$folder.log")"; }
    # Another run may have been quicker.
    mv -T "$draft" "$folder" 2>/dev/null || rm -rf "$draft"
    [ -x "$server_folder/mariadbd" ] || die "$folder has no server; remove that folder"
}

archived_server_version() { # 10.11.18
    apt-cache madison mariadb-server-core | awk -v release=":$1-" 'index($3, release) && !found++ { print $3 }'
}

# Installs a package of conda-forge into .build. Returns 1 on a machine without micromamba.
need_conda_package() { # folder, package
    [ ! -d "$root/.build/$1/conda-meta" ] || return 0
    command -v micromamba >/dev/null || return 1
    say "installing $2"
    micromamba create -y -q -p "$root/.build/$1" -c conda-forge "$2" >&2 ||
        { rm -rf "${root:?}/.build/$1"; die "cannot install $2 from conda-forge"; }
}

# A real object store, which Debian lacks. Returns 1 on a machine without micromamba.
need_minio() {
    export WOLFSCALE_MINIO=${WOLFSCALE_MINIO:-$root/.build/minio/bin/minio}
    [ -x "$WOLFSCALE_MINIO" ] || need_conda_package minio minio-server
}

has_git_history() { [ "$(git -C "$root" rev-parse --is-shallow-repository 2>/dev/null)" = false ]; }

# Builds the agent of an earlier commit, once, as .build/releases/COMMIT/wolfscale. Without optimisation: it only has to work.
build_commit() {
    local folder=$root/.build/releases/$1 scratch_path prefix=()
    [ ! -x "$folder/wolfscale" ] || return 0
    rm -rf "$folder"
    mkdir -p "$folder/source"
    git -C "$root" archive "$1" | tar -x -C "$folder/source"
    scratch_path=$folder/build
    # Reusing the libraries of the quick build halves the time. SwiftPM accepts them only under their old path, so this build sees a copy
    # mounted there.
    if unshare --mount true 2>/dev/null; then
        scratch_path=$(dirname "${quick_build:?}")
        cp -a "$scratch_path" "$folder/build"
        rm -f "$folder/build/release/wolfscale"
        # shellcheck disable=SC2016  # the new namespace's shell expands it
        prefix=(unshare --mount sh -c 'mount --bind "$0" "$1" && shift && exec "$@"' "$folder/build" "$scratch_path")
    fi
    "${prefix[@]}" env -u WOLFSCALE_WARNINGS "${swift_build[@]:?}" --package-path "$folder/source" --scratch-path "$scratch_path" \
        --disable-build-manifest-caching --product wolfscale "${unoptimised[@]:?}" 2>&1 | show_progress
    mv "$folder/build/release/wolfscale" "$folder/wolfscale"
    rm -rf "$folder/source" "$folder/build"
}
