#!/usr/bin/env bash
# Builds one package, on Debian 12: scripts/package.sh [--format deb|rpm|tar.gz] [--output FILE] [--binary FILE] [--fast]
#   --format FORMAT   deb, the default, for Debian and Ubuntu; rpm for RHEL 9; tar.gz for older systems
#   --output FILE     by default wolfscale.FORMAT in the checkout
#   --binary FILE     packs an existing program; by default it is built
#   --fast            compresses less
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/lib/setup.sh"
umask 022

usage() { sed -n '2,6s/^# //p' "$0"; }
format=deb binary='' output='' fast=no
while [ $# -gt 0 ]; do
    case "$1" in
    --format) shift; format=${1:?--format needs deb, rpm or tar.gz} ;;
    --binary) shift; binary=$(realpath -e "${1:?--binary needs a file}") ;;
    --output) shift; output=$(realpath -m "${1:?--output needs a file}") ;;
    --fast) fast=yes ;;
    -h | --help) usage; exit ;;
    *) die "unknown option $1"$'\n'"$(usage)" ;;
    esac
    shift
done
case $format in
deb | rpm) folder=$format size_max_mb=30 ;;
tar.gz) folder=tarball size_max_mb=60 ;;
*) die "there is no format $format; there are deb, rpm and tar.gz" ;;
esac
output=${output:-$root/wolfscale.$format}

need_packages binutils chrpath python3
if [ -z "$binary" ]; then
    need_build_packages
    build --product wolfscale || die "the build failed"
    binary=$(bin_path)/wolfscale
fi
if readelf -d "$binary" | grep -q 'libswiftCore\.so'; then
    say "warning: $binary needs the Swift runtime on the target; build it with --static-swift-stdlib"
fi

# Everything gets the time of the last commit, so that the same sources give the same package.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH
version=$(package_version "$binary")
# Whoever publishes the packages sets these two, as for Debian's tools.
maintainer="${DEBFULLNAME:-WolfScale developers} <${DEBEMAIL:-packages@wolfscale.example}>"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
files=$work/files

say "packing WolfScale $version as $format"
# shellcheck source=packaging/files.sh
. "$root/packaging/files.sh"
# shellcheck source=packaging/deb/build.sh
. "$root/packaging/$folder/build.sh"
build_package "$output"

size=$(stat -c %s "$output")
[ $fast = yes ] || [ "$size" -le $((size_max_mb * 1000000)) ] ||
    die "$output has $((size / 1000000)) MB, more than the limit of $size_max_mb; find what has made it grow"
say "$output: $((size / 1000000)) MB"
