# Shared by the scripts: what a bare Debian 12 with a Swift toolchain lacks, and how the project is built.
# shellcheck shell=bash

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

say() { printf '\033[1m── %s\033[0m\n' "$*"; }
die() { printf 'error: %s\n' "$*" >&2; exit 1; }

# Installs the Debian packages that are missing; asks nothing when all are there.
need_packages() {
    local missing=() package
    for package in "$@"; do
        dpkg-query -W -f='${Status}' "$package" 2>/dev/null | grep -q 'ok installed' || missing+=("$package")
    done
    [ ${#missing[@]} -eq 0 ] && return
    say "installing ${missing[*]}"
    local sudo=()
    if [ "$(id -u)" -ne 0 ]; then
        command -v sudo >/dev/null || die "these packages are missing, and installing them needs root: ${missing[*]}"
        sudo=(sudo)
    fi
    # A package that starts a server of its own would take its port and its memory.
    "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get update -qq
    "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get install -y -qq --no-install-recommends \
        "${missing[@]}" >/dev/null
}

need_build_packages() {
    command -v swift >/dev/null || die "no Swift toolchain in PATH; install Swift 6.2 or later from swift.org"
    need_packages libmariadb-dev libsqlite3-dev liblz4-dev libzstd-dev libssl-dev libcurl4-openssl-dev zlib1g-dev \
        pkg-config git
}

need_server_packages() { need_packages mariadb-server mariadb-client mariadb-backup curl jq; }

# What applications connect with: Debian's drivers, PyPI's for Python in an environment of their own, and a newer Connector/C.
# And the browser that looks at the web console.
need_client_drivers() {
    need_packages libdbd-mysql-perl libdbd-mariadb-perl php-cli php-mysql python3-venv python3-dev gcc libmariadb-dev pkg-config \
        chromium
    local packages
    for packages in "default-jre-headless ecj libmariadb-java" "golang-go golang-github-go-sql-driver-mysql-dev" \
        "ruby ruby-mysql2" "nodejs node-mysql"; do
        # shellcheck disable=SC2086  # one word for each package
        need_packages $packages || say "$packages: could not be installed; their tests are passed over"
    done
    need_connector_c
    local environment=$root/.build/clients
    if [ ! -e "$environment/complete" ]; then
        say "installing Python's drivers"
        rm -rf "$environment"
        if python3 -m venv "$environment" && "$environment/bin/pip" install -q --disable-pip-version-check PyMySQL mysqlclient \
            mysql-connector-python mariadb SQLAlchemy Django prometheus_client boto3; then
            touch "$environment/complete"
        else
            say "Python's drivers could not be installed; their tests are passed over"
            return 0
        fi
    fi
    export WOLFSCALE_PYTHON=$environment/bin/python
}

# Debian 12 has 3.3. Releases from 3.4 on check the server's certificate, and 3.4.2 is the strictest of them.
need_connector_c() {
    local folder=$root/.build/connector-c
    if [ ! -e "$folder/bin/mariadb_config" ]; then
        say "installing MariaDB Connector/C 3.4.2"
        if ! command -v micromamba >/dev/null ||
            ! micromamba create -y -q -p "$folder" -c conda-forge mariadb-connector-c=3.4.2 >/dev/null; then
            say "Connector/C 3.4.2 could not be installed (this needs micromamba); its tests are passed over"
            return 0
        fi
    fi
    export WOLFSCALE_CONNECTOR_C=$folder
}

# Unpacks a package into .build, since installing it would start a server.
need_unpacked() { # package, a program in it
    local folder=$root/.build/$1
    mkdir -p "$folder"
    [ -x "$folder/$2" ] || (cd "$folder" && apt-get download -qq "$1" 2>/dev/null && dpkg-deb -x "$1"_*.deb .)
}

need_nginx() { need_unpacked nginx usr/sbin/nginx && export WOLFSCALE_NGINX=$root/.build/nginx/usr/sbin/nginx; }
need_promtool() { need_unpacked prometheus usr/bin/promtool && PATH=$PATH:$root/.build/prometheus/usr/bin; }

# A real object store, which Debian does not have. Fails where it cannot be installed.
need_minio() {
    export WOLFSCALE_MINIO=${WOLFSCALE_MINIO:-$root/.build/minio/bin/minio}
    [ -x "$WOLFSCALE_MINIO" ] && return
    command -v micromamba >/dev/null && micromamba create -y -q -p "$root/.build/minio" -c conda-forge minio-server >/dev/null
}

# Builds in release mode; the tests use the same build, so that there is one.
build() {
    say "building (release; the first time takes several minutes)"
    swift build --package-path "$root" -c release "$@" 2>&1 | show_progress
    return "${PIPESTATUS[0]}"
}

# Builds only the agent, and without optimisation: for a first look, not for measurements. Sets `wolfscale` to its path.
# Its own folder keeps it from undoing a release build; SwiftNIO's checks for debugging stay off, as they are there.
build_quickly() {
    local options=(--package-path "$root" --scratch-path "$root/.build-quickstart" -c release -debug-info-format none
        -Xswiftc -Onone -Xswiftc -assert-config -Xswiftc Release -Xcc -O0)
    say "building (without optimisation; the first time takes a few minutes)"
    swift build "${options[@]}" --product wolfscale 2>&1 | show_progress
    [ "${PIPESTATUS[0]}" = 0 ] || return 1
    # shellcheck disable=SC2034  # for the caller
    wolfscale=$root/.build-quickstart/release/wolfscale
}

# Passes a build's messages on. Instead of its many steps, says every five seconds which one it has reached.
show_progress() {
    local line='' part step=starting begun=$SECONDS said=$SECONDS
    while :; do
        if IFS= read -r -t 1 part; then
            line+=$part
            case $line in
            \[[0-9]*/[0-9]*\]\ *) step=$line ;;
            *'found 1 file'* | *CMakeLists* | *unhandled*) ;;
            *) printf '%s\n' "$line" ;;
            esac
            line=
        elif [ $? -gt 128 ]; then
            line+=$part
        else
            return 0
        fi
        [ $((SECONDS - said)) -ge 5 ] || continue
        said=$SECONDS
        printf '   %d:%02d %s\n' $(((said - begun) / 60)) $(((said - begun) % 60)) "$step"
    done
}

# Where the programs are: beside WOLFSCALE_BINARY if that is set.
bin_path() {
    if [ -n "${WOLFSCALE_BINARY:-}" ]; then dirname "$WOLFSCALE_BINARY"; return; fi
    swift build --package-path "$root" -c release --show-bin-path
}
