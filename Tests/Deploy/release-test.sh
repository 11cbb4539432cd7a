#!/usr/bin/env bash
# Makes a release of $WOLFSCALE_BINARY, without the image, and examines its files. systems-test.sh installs and runs them. Needs root.
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/../../scripts/lib/setup.sh"
# shellcheck source=scripts/lib/containers.sh
. "$root/scripts/lib/containers.sh"

need_packages rpm rpmlint
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
release=$work/release
"$root/scripts/release.sh" --binary "${WOLFSCALE_BINARY:?set it to the release build}" --output "$release" --no-image --fast
cd "$release"
check "the checksums are right" sha256sum --check --strict SHA256SUMS
check_equal "files with a checksum" 4 "$(wc -l <SHA256SUMS)"
overwrite() { "$root/scripts/release.sh" --binary "$WOLFSCALE_BINARY" --output "$release" --no-image 2>&1 || true; }
check "a release is not overwritten" grep -q 'is not empty' <(overwrite)

say "the .deb"
# The versions with which Ubuntu 22.04 was released. It is the oldest of the four systems.
declare -A ubuntu=(
    [libc6]=2.35 [libcurl4]=7.81.0 [libexpat1]=2.4.7 [libgcc-s1]=12 [liblz4-1]=1.9.3 [libmariadb3]=1:10.6.7 [libssl3]=3.0.2
    [libzstd1]=1.4.8 [zlib1g]=1:1.2.11.dfsg [systemd]=249 [init-system-helpers]=1.62
)
while read -r name _ bound _; do
    [ -n "${ubuntu[$name]:-}" ] || die "the package depends on $name; add its version in Ubuntu 22.04 to this test"
    [[ $bound = *')' ]] || bound=0
    check "Ubuntu 22.04 has $name ${bound%)} or later" dpkg --compare-versions "${ubuntu[$name]}" ge "${bound%)}"
done < <(for field in Pre-Depends Depends; do dpkg-deb --field ./*.deb $field; done | tr , '\n')
dpkg-deb --extract ./*.deb "$work/deb"
for licence in swift/LICENSE.txt swift-nio/NOTICE.txt tomlplusplus/LICENSE libicu72/copyright common-licenses/GPL-3; do
    check "it has the licence $licence" test -s "$work/deb/usr/share/doc/wolfscale/licenses/$licence"
done

say "the RPM"
rpmlint --strict --config "$root/packaging/rpm/rpmlint.toml" ./*.rpm
rpm --query --dbpath "$work/rpm" --requires --package ./*.rpm >"$work/requires"
check "its dependencies were generated" grep -q '^libc\.so\.6(GLIBC_2\.34)' "$work/requires"
check_equal "dependencies that RHEL 9 lacks" "" "$(grep -E 'GLIBC_2\.(3[5-9]|[4-9][0-9])|GLIBCXX|CURL_OPENSSL|sqlite' "$work/requires")"

say "the tarball"
mkdir "$work/tarball"
tar --extract --file ./*-linux-*.tar.gz --directory "$work/tarball" --strip-components 1
check_equal "its version, run in place" "$("$WOLFSCALE_BINARY" --version)" "$("$work/tarball/wolfscale" --version)"
bundle=/usr/lib/wolfscale/bundle
check "it needs no library of the host" \
    chroot "$work/tarball" $bundle/loader/wolfscale --library-path $bundle/lib --list $bundle/wolfscale
licences=$work/tarball/usr/share/doc/wolfscale/licenses
for name in libc6 libssl3 libmariadb3 libcurl4; do
    check "it names the source of $name" grep -q "^$name: source package" "$licences/SOURCES.txt"
    check "it has the licence of $name" test -s "$licences/$name/copyright"
done

say "the chart"
chart_field() { tar --extract --to-stdout --file ./*-chart-*.tgz "wolfscale/$1" | sed -n "s/^ *$2: //p" | tr -d '"' | head -n 1; } # file, key
check "its name has its version" test -e "wolfscale-chart-$(chart_field Chart.yaml version).tgz"
check_equal "the tag of its image" "$(chart_field Chart.yaml version)" "$(chart_field values.yaml tag)"
