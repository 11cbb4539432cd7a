# Builds the package for Debian and Ubuntu. Sourced by scripts/package.sh.
# shellcheck shell=bash
: "${root:?}" "${work:?}" "${files:?}" "${version:?}" "${maintainer:?}" "${fast:?}" "${documents:?}" "${summary:?}" "${description:?}"

build_package() { # output
    local script compression=(-Zxz -z9)
    need_packages dpkg-dev
    stage_files usr/share/zsh/vendor-completions
    put 644 "$root/packaging/deb/lintian-overrides" usr/share/lintian/overrides/wolfscale
    put 644 "$root/packaging/deb/copyright" "$documents/copyright"
    changelog | gzip -9n >"$files/$documents/changelog.gz"

    mkdir "$files/DEBIAN"
    control >"$files/DEBIAN/control"
    for script in postinst prerm postrm; do put 755 "$root/packaging/deb/$script" DEBIAN/$script; done
    (cd "$files" && find usr -type f -print0 | sort -z | xargs -0 md5sum) >"$files/DEBIAN/md5sums"

    [ "$fast" = no ] || compression=(-Zzstd -z1)
    dpkg-deb --root-owner-group "${compression[@]}" --build "$files" "$1" >/dev/null
}

changelog() {
    cat <<TEXT
wolfscale ($version) stable; urgency=medium

  * See CHANGELOG.md in this folder.

 -- $maintainer  $(date -u -R -d "@$SOURCE_DATE_EPOCH")
TEXT
}

control() {
    local libraries
    mkdir "$work/debian"
    echo "Source: wolfscale" >"$work/debian/control"
    # Debian's libzstd asks for its own version, whatever a program uses. Ubuntu 22.04 has 1.4.8, which is enough.
    echo 'libzstd 1 libzstd1 (>= 1.4.8)' >"$work/debian/shlibs.local"
    libraries=$(cd "$work" && dpkg-shlibdeps -O --ignore-missing-info "$files/usr/bin/wolfscale" 2>"$work/messages") ||
        die "$(cat "$work/messages")"$'\n'"the libraries that the program needs are in no package"
    cat <<TEXT
Package: wolfscale
Version: $version
Architecture: $(dpkg --print-architecture)
Maintainer: $maintainer
Section: database
Priority: optional
Installed-Size: $(du -sk --apparent-size "$files" | cut -f1)
Pre-Depends: init-system-helpers (>= 1.54~)
Depends: ${libraries#shlibs:Depends=}, systemd | systemd-standalone-sysusers, systemd | systemd-standalone-tmpfiles
Recommends: mariadb-server (>= 1:10.6.19), mariadb-client, mariadb-backup
Suggests: galera-arbitrator-4
Description: ${summary,}
TEXT
    sed 's/^$/./; s/^/ /' <<<"$description"
}
