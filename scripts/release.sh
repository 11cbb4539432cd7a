#!/usr/bin/env bash
# Makes all files of a release, on Debian 12: scripts/release.sh [OPTIONS]
#   --output FOLDER   a new or empty folder; by default dist/VERSION in the checkout
#   --base IMAGE      the image's base; by default debian:12-slim
#   --no-image        leaves out the image, which needs Docker or Podman
#   --binary FILE     packs an existing program; by default it is built
#   --fast            compresses less
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/lib/setup.sh"
umask 022

usage() { sed -n '2,7s/^# //p' "$0"; }
output='' binary='' has_image=yes image_options=() package_options=()
while [ $# -gt 0 ]; do
    case "$1" in
    --output) shift; output=$(realpath -m "${1:?--output needs a folder}") ;;
    --base) shift; image_options+=(--base "${1:?--base needs an image}") ;;
    --no-image) has_image=no ;;
    --binary) shift; binary=$(realpath -e "${1:?--binary needs a file}") ;;
    --fast) package_options+=(--fast) ;;
    -h | --help) usage; exit ;;
    *) die "unknown option $1"$'\n'"$(usage)" ;;
    esac
    shift
done

# These checks come before the long build.
tag=$(release_tag)
if [ -n "$tag" ] && [ -n "$(git -C "$root" status --porcelain --untracked-files=no)" ]; then
    die "the checkout of $tag has uncommitted changes, which would be released under that name; commit or stash them"
fi
[ $has_image = no ] || command -v docker >/dev/null || command -v podman >/dev/null ||
    die "the image needs Docker or Podman; install one (sudo apt install podman), or add --no-image"

if [ -z "$binary" ]; then
    need_build_packages
    build --product wolfscale || die "the build failed"
    binary=$root/.build/release/wolfscale
fi
version=$(package_version "$binary")
[ -z "$tag" ] || [ "$tag" = "v$version" ] ||
    die "the tag is $tag, but the program's version is $version; correct the tag, or AgentVersion in Sources/Platform"
# Neither an image's tag nor a chart's version may contain a tilde.
semantic_version=$(sed -E 's/~([0-9]+)\./-\1.g/' <<<"$version")
output=${output:-$root/dist/$version}
[ -z "$(ls -A "$output" 2>/dev/null)" ] || die "$output is not empty; remove it, or name another folder with --output"

# The folder gets its name only when it is complete.
mkdir -p "$(dirname "$output")"
staged=$(mktemp -d "$output.partial.XXXX")
trap 'rm -rf "$staged"' EXIT

pack() { "$root/scripts/package.sh" --binary "$binary" --format "$1" --output "$staged/$2" "${package_options[@]}"; } # format, name

# A chart archive is a tarball of its folder. This one installs the image of the same release.
pack_chart() {
    local chart=$staged/wolfscale
    cp -r "$root/deploy/helm/wolfscale" "$chart"
    sed -i -e '/^appVersion:/d' -e "s/^version: .*/version: $semantic_version\\nappVersion: \"$semantic_version\"/" "$chart/Chart.yaml"
    sed -i "s/^  tag: latest\$/  tag: \"$semantic_version\"/" "$chart/values.yaml"
    tar --directory "$staged" --create --sort=name --owner=0 --group=0 --numeric-owner --mtime=@0 --remove-files wolfscale |
        gzip -9n >"$staged/wolfscale-chart-$semantic_version.tgz"
}

deb=wolfscale_${version}_$(dpkg --print-architecture).deb
pack rpm "wolfscale-$version-1.$(uname -m).rpm"
pack deb "$deb"
pack tar.gz "wolfscale-$version-linux-$(uname -m).tar.gz"
pack_chart
if [ $has_image = yes ]; then
    need_packages xz-utils
    "$root/scripts/image.sh" --package "$staged/$deb" --tag "wolfscale:$semantic_version" "${image_options[@]}" \
        --save "$staged/wolfscale-image-$semantic_version-$(dpkg --print-architecture).tar.xz"
fi
(cd "$staged" && sha256sum wolfscale* >SHA256SUMS)
chmod 755 "$staged"
mv --no-target-directory "$staged" "$output"

say "the release is in $output"
(cd "$output" && du --human-readable --apparent-size -- *)
