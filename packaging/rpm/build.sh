# Builds the RPM for RHEL 9 and its relatives. Sourced by scripts/package.sh.
# shellcheck shell=bash
: "${root:?}" "${binary:?}" "${work:?}" "${files:?}" "${version:?}" "${maintainer:?}" "${fast:?}"
: "${documents:?}" "${summary:?}" "${description:?}"

build_package() { # output
    local faults payload=w9.xzdio
    faults=$(portability_faults "$binary" | xargs)
    [ -z "$faults" ] || die "$binary would not run on RHEL 9, because it needs $faults; leave out --binary to build one that does"
    need_packages rpm
    stage_files usr/share/zsh/site-functions
    put 755 "$root/packaging/activate" usr/lib/wolfscale/activate
    mkdir "$files/usr/share/licenses"
    mv "$files/$documents/licenses" "$files/usr/share/licenses/wolfscale"
    echo "$description" >"$work/description"

    [ "$fast" = no ] || payload=w1.gzdio
    rpmbuild -bb "$root/packaging/rpm/wolfscale.spec" \
        --define "_topdir $work/rpm" --define "_dbpath $work/rpm/db" --define "_binary_payload $payload" \
        --define "_buildhost localhost" --define "use_source_date_epoch_as_buildtime 1" \
        --define "clamp_mtime_to_source_date_epoch 1" \
        --define "wolfscale_version $version" --define "wolfscale_files $files" --define "wolfscale_maintainer $maintainer" \
        --define "wolfscale_summary $summary" --define "wolfscale_description $work/description" \
        --define "wolfscale_date $(LC_ALL=C date -u -d "@$SOURCE_DATE_EPOCH" '+%a %b %d %Y')" >"$work/messages" 2>&1 ||
        die "$(cat "$work/messages")"$'\n'"rpmbuild failed"
    mv "$work"/rpm/RPMS/*/*.rpm "$1"
}
