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

build_packages=(libmariadb-dev libsqlite3-dev liblz4-dev libzstd-dev libssl-dev libcurl4-openssl-dev libexpat1-dev
    zlib1g-dev pkg-config git g++ libjemalloc2)
server_packages=(mariadb-server mariadb-client mariadb-backup galera-4 socat curl jq procps)

need_swift() {
    command -v swift >/dev/null || die "no Swift toolchain in PATH; install Swift 6.2 or later from https://www.swift.org/install/linux/"
}
need_build_packages() { need_swift; need_packages "${build_packages[@]}"; }
need_server_packages() { need_packages "${server_packages[@]}"; }

# Debian keeps mariadbd in a folder that only root's PATH has.
[[ :$PATH: = *:/usr/sbin:* ]] || PATH=$PATH:/usr/sbin

# The compiler is faster with jemalloc and huge pages (docs/decisions/0037). The programs that it builds use neither.
swift_build=(env LD_PRELOAD=libjemalloc.so.2 MALLOC_CONF=thp:always swift build)

# The optimised build, for packages and measurements. It is linked as the package needs it, so that tests run the same program.
# CI leaves out debug information, which takes a seventh of the time.
# shellcheck source=packaging/link/libraries.sh
. "$root/packaging/link/libraries.sh"
optimised=(-c release --static-swift-stdlib -Xlinker -znow)
optimised+=(--pkg-config-path "$link_libraries/pkgconfig" -Xlinker "$link_libraries/glibc.o")
[ -z "${CI:-}" ] || optimised+=(-debug-info-format none)
build() {
    say "building (release; the first time takes ten minutes or more)"
    need_link_libraries
    "${swift_build[@]}" --package-path "$root" "${optimised[@]}" "$@" 2>&1 | show_progress
    return "${PIPESTATUS[0]}"
}

# Unoptimised, but module by module as in a release build: from scratch, that takes half the time of `swift build`.
unoptimised=(-c release -debug-info-format none -Xswiftc -Onone -Xcc -O0 -Xswiftc -enable-testing)
# By default a second compiler process writes each module's interface, which takes a fifth of the processor time or more.
unoptimised+=(-Xswiftc -no-emit-module-separately-wmo)

# The build that the quickstart and the tests share. Its options differ from those of `swift build`, so it has its own folder.
quick_build=$root/.build-quick/release
build_quickly() {
    say "building (without optimisation; the first time takes a few minutes)"
    "${swift_build[@]}" --package-path "$root" --scratch-path "$(dirname "$quick_build")" "${unoptimised[@]}" "$@" 2>&1 | show_progress
    return "${PIPESTATUS[0]}"
}

# Passes a build's messages on. Instead of its many steps, says every fifteen seconds which one it has reached.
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
        [ $((SECONDS - said)) -ge 15 ] || continue
        said=$SECONDS
        printf '   %d:%02d %s\n' $(((said - begun) / 60)) $(((said - begun) % 60)) "$step"
    done
}

# The tag of the checked-out commit, if that is a release.
release_tag() { git -C "$root" describe --exact-match --tags --match 'v[0-9]*' 2>/dev/null || true; }

# A build between two releases is older than the next release, and newer than earlier builds.
package_version() { # program
    local commits
    if [ -z "$(release_tag)" ] && commits=$(git -C "$root" rev-list --count HEAD 2>/dev/null); then
        echo "$("$1" --version)~$commits.$(git -C "$root" rev-parse --short HEAD)"
    else
        "$1" --version
    fi
}

# Where the programs are: beside WOLFSCALE_BINARY if that is set.
bin_path() {
    if [ -n "${WOLFSCALE_BINARY:-}" ]; then dirname "$WOLFSCALE_BINARY"; return; fi
    echo "$root/.build/release"
}

# The program that runs faults and benchmarks. The tests pair its quick build with the agent's release build.
lab_program() { echo "${WOLFSCALE_LAB_BINARY:-$(bin_path)/wolfscale-lab}"; }
