#!/usr/bin/env bash
# Builds the container image: scripts/image.sh [--base IMAGE] [--package FILE] [--tag NAME] [--save FILE]
#   --base IMAGE      Debian 12 or 13; by default debian:12-slim
#   --package FILE    an existing wolfscale.deb; by default it is built, which needs Swift
#   --tag NAME        by default wolfscale:latest
#   --save FILE       also writes the image to a .tar.xz archive, for `docker load` or `podman load`
# It uses Docker if its engine answers, and otherwise Podman. CONTAINER_ENGINE=podman or docker overrides that.
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/lib/setup.sh"

usage() { sed -n '2,7s/^# //p' "$0"; }
package='' archive='' tag=wolfscale:latest options=()
while [ $# -gt 0 ]; do
    case "$1" in
    --base) shift; options+=(--build-arg "BASE=${1:?--base needs an image}") ;;
    --package) shift; package=${1:?--package needs a file} ;;
    --tag) shift; tag=${1:?--tag needs a name} ;;
    --save) shift; archive=${1:?--save needs a file} ;;
    -h | --help) usage; exit ;;
    *) die "unknown option $1"$'\n'"$(usage)" ;;
    esac
    shift
done
[ -z "$package" ] || [ -f "$package" ] || die "the package $package does not exist"

engine=${CONTAINER_ENGINE:-}
if [ -z "$engine" ]; then
    if docker info >/dev/null 2>&1; then engine=docker; else engine=podman; fi
fi
command -v "$engine" >/dev/null || die "$engine is not installed; this needs Podman, or a Docker engine that you may use"

context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
if [ -n "$package" ]; then
    install -m 644 "$package" "$context/wolfscale.deb"
else
    "$root/scripts/package.sh" --fast --output "$context/wolfscale.deb"
fi
install -m 644 "$root"/deploy/container/{Containerfile,wolfscale.toml} "$context"
options+=(--build-arg "PACKAGE_SHA256=$(sha256sum <"$context/wolfscale.deb" | cut -d' ' -f1)")

say "building $tag with $engine"
# Docker's older builder lacks RUN --mount.
DOCKER_BUILDKIT=1 "$engine" build --file "$context/Containerfile" --tag "$tag" "${options[@]}" "$context"
if [ -n "$archive" ]; then
    "$engine" save --output "$context/image.tar" "$tag"
    # Debian 12's Podman cannot load a gzip archive.
    xz -1 --threads=0 <"$context/image.tar" >"$archive"
fi
