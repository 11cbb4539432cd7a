#!/usr/bin/env bash
# Builds the Debian package: scripts/package.sh [--binary FILE] [--output FILE] [--fast]
# Build it on Debian 12. It then works on Debian 13 too, and needs no Swift there.
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/lib/setup.sh"

size_max_mb=30
binary=
fast=no
output=$root/wolfscale.deb
while [ $# -gt 0 ]; do
    case "$1" in
    --binary) shift; binary=$(realpath "${1:?--binary needs a file}") ;;
    --output) shift; output=$(realpath -m "${1:?--output needs a file}") ;;
    --fast) fast=yes ;;
    *) die "unknown option $1; there are --binary FILE (packs an existing program), --output FILE and --fast (compresses less)" ;;
    esac
    shift
done

need_packages dpkg-dev binutils chrpath python3
if [ -z "$binary" ]; then
    need_build_packages
    build --product wolfscale || die "the build failed"
    binary=$(bin_path)/wolfscale
fi
if readelf -d "$binary" | grep -q 'libswiftCore\.so'; then
    say "warning: $binary needs the Swift runtime on the target; build it with --static-swift-stdlib"
fi

files=$root/packaging
tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
to=$tree/package
put() { install -D -m "$1" "$2" "$to/$3"; } # mode, file, place

# Everything gets the time of the last commit, so that the same sources give the same package.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH
version=$("$binary" --version)
# A build between two releases is older than the next release, and newer than earlier builds.
if commits=$(git -C "$root" rev-list --count HEAD 2>/dev/null) &&
    ! git -C "$root" describe --exact-match --tags >/dev/null 2>&1; then
    version="$version~$commits.$(git -C "$root" rev-parse --short HEAD)"
fi

say "packing WolfScale $version"
put 755 "$binary" usr/bin/wolfscale
strip --strip-unneeded --remove-section=.comment --remove-section=.note "$to/usr/bin/wolfscale"
chrpath --delete "$to/usr/bin/wolfscale" >/dev/null
put 755 "$files/wolfscale-setup" usr/sbin/wolfscale-setup
put 755 "$files/setup-proxy" usr/lib/wolfscale/setup-proxy
put 755 "$files/restart-agent" usr/lib/wolfscale/restart-agent
put 644 "$files/wolfscale.service" usr/lib/systemd/system/wolfscale.service
put 644 "$files/wolfscale-proxy.service" usr/lib/systemd/system/wolfscale-proxy.service
put 644 "$files/wolfscale.sysusers" usr/lib/sysusers.d/wolfscale.conf
put 644 "$files/wolfscale.tmpfiles" usr/lib/tmpfiles.d/wolfscale.conf

# What the commands say about themselves.
complete() { # shell, place
    "$binary" --generate-completion-script "$1" | sed '1{/^#!/d}' >"$tree/completion"
    put 644 "$tree/completion" "$2"
}
complete bash usr/share/bash-completion/completions/wolfscale
complete zsh usr/share/zsh/vendor-completions/_wolfscale
complete fish usr/share/fish/vendor_completions.d/wolfscale.fish
date=$(date -u -d "@$SOURCE_DATE_EPOCH" +%F)
"$binary" --experimental-dump-help |
    python3 "$files/man_pages.py" "$tree/man" "${version%%~*}" "$date" "$("$files/wolfscale-setup" --help)"
for page in "$tree"/man/*; do put 644 "$page" "usr/share/man/man${page##*.}/${page##*/}"; done

put 644 "$files/lintian-overrides" usr/share/lintian/overrides/wolfscale
documents=usr/share/doc/wolfscale
"$binary" init --node-id db-1 --output "$tree/wolfscale.toml" >/dev/null
sed -i -e 's|^password = .*|password = "CHANGE ME"|' -e 's|^token_file = .*|token_file = "/etc/wolfscale/wolfscale.token"|' \
    "$tree/wolfscale.toml"
put 644 "$tree/wolfscale.toml" $documents/examples/wolfscale.toml
put 644 "$root/topologies/standard-ha/proxy.toml" $documents/examples/proxy.toml
put 644 "$files/copyright" $documents/copyright
# The manual, as it lies in the repository, so that its links work. Messages and alerts name its pages.
while IFS= read -r page; do put 644 "$root/$page" "$documents/$page"; done < <(
    cd "$root" && printf '%s\n' README.md CHANGELOG.md CONTRIBUTING.md &&
        find docs dashboards topologies \( -name '*.md' -o -name '*.yml' -o -name '*.json' -o -name '*.toml' -o -name '*.cfg' -o -name '*.png' \) | sort
)
# Whoever publishes the package sets these two, as for other Debian tools.
maintainer="${DEBFULLNAME:-WolfScale developers} <${DEBEMAIL:-packages@wolfscale.example}>"
cat >"$tree/changelog" <<TEXT
wolfscale ($version) stable; urgency=medium

  * See CHANGELOG.md in this folder.

 -- $maintainer  $(date -u -R -d "@$SOURCE_DATE_EPOCH")
TEXT
put 644 "$tree/changelog" $documents/changelog
gzip -9n "$to/$documents/changelog" "$to"/usr/share/man/man*/*

mkdir -p "$tree/debian" "$to/DEBIAN"
echo "Source: wolfscale" >"$tree/debian/control"
libraries=$(cd "$tree" && dpkg-shlibdeps -O --ignore-missing-info "$to/usr/bin/wolfscale" 2>"$tree/messages") ||
    { cat "$tree/messages"; die "the libraries that the program needs are in no package"; }
cat >"$to/DEBIAN/control" <<TEXT
Package: wolfscale
Version: $version
Architecture: $(dpkg --print-architecture)
Maintainer: $maintainer
Section: database
Priority: optional
Installed-Size: $(du -sk --apparent-size "$to" | cut -f1)
Pre-Depends: init-system-helpers (>= 1.54~)
Depends: ${libraries#shlibs:Depends=}, systemd | systemd-standalone-sysusers, systemd | systemd-standalone-tmpfiles
Recommends: mariadb-server (>= 1:10.6.19), mariadb-client, mariadb-backup
Suggests: galera-arbitrator-4
Description: strongly consistent replication for MariaDB
 WolfScale turns stock MariaDB servers into one cluster. A write is confirmed
 only when a majority of the hosts has it on disk. If the leader fails, another
 host takes over within a second or two, and no confirmed write is lost.
 .
 This package contains the agent, which runs beside each server, and the proxy
 that applications can connect through. To set a host up, run wolfscale-setup.
TEXT
for script in postinst prerm postrm; do install -m 755 "$files/$script" "$to/DEBIAN/$script"; done
(cd "$to" && find usr -type f -print0 | sort -z | xargs -0 md5sum) >"$to/DEBIAN/md5sums"
find "$to" -type d -exec chmod 755 {} +

compression=(-Zxz -z9)
[ $fast = no ] || compression=(-Zzstd -z1)
dpkg-deb --root-owner-group "${compression[@]}" --build "$to" "$output" >/dev/null
size=$(stat -c %s "$output")
[ $fast = yes ] || [ "$size" -le $((size_max_mb * 1000000)) ] ||
    die "$output has $((size / 1000000)) MB; at most $size_max_mb are wanted"
say "$output: $((size / 1000000)) MB"
