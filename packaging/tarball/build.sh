# Builds the tarball, which brings its own libraries, for systems that are too old for the packages. Sourced by scripts/package.sh.
# shellcheck shell=bash
: "${root:?}" "${work:?}" "${files:?}" "${version:?}" "${fast:?}" "${documents:?}"

bundle=usr/lib/wolfscale/bundle

build_package() { # output
    local level=9
    stage_files usr/share/zsh/site-functions
    put 755 "$root/packaging/activate" usr/lib/wolfscale/activate
    put 755 "$files/usr/bin/wolfscale" $bundle/wolfscale
    put 755 "$root/packaging/tarball/launcher" usr/bin/wolfscale
    put 755 "$root/packaging/tarball/install.sh" install.sh
    ln -s usr/bin/wolfscale "$files/wolfscale"
    ln -s "$documents/docs/deploy/package.md" "$files/INSTALL.md"
    stage_libraries
    # An old systemd refuses the system calls that it does not know, such as clone3. Only after ENOSYS does glibc try older ones.
    sed -i 's/^SystemCallErrorNumber=.*/SystemCallErrorNumber=ENOSYS/' "$files"/usr/lib/systemd/system/*.service

    [ "$fast" = no ] || level=1
    tar --directory "$files" --create --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" \
        --transform "s|^\\.|wolfscale-$version|S" . | gzip -n -$level >"$1"
}

stage_libraries() {
    local plugins libraries library loader package
    plugins=("$(mariadb_config --plugindir)"/*.so)
    loader=$(readelf --program-headers "$files/$bundle/wolfscale" | sed -n 's/.*program interpreter: \(.*\)]/\1/p')
    mapfile -t libraries < <(
        ldd "$files/$bundle/wolfscale" "${plugins[@]}" | awk '$2 == "=>" { print $3 }'
        # The host's name service modules may load these parts of glibc, which must match the bundled libc.
        dpkg-query --listfiles libc6 | grep -E '/lib(anl|dl|nsl|nss_compat|pthread|resolv|rt|util)\.so\.[0-9]$'
    )
    put 755 "$loader" $bundle/loader/wolfscale
    for library in "${libraries[@]}"; do put 644 "$library" "$bundle/lib/${library##*/}"; done
    for library in "${plugins[@]}"; do put 644 "$library" "$bundle/plugins/${library##*/}"; done

    while IFS= read -r package; do
        stage_licence_of_debian_package "$package"
        dpkg-query --show --showformat='${Package}: source package ${source:Package} ${source:Version}\n' "$package" \
            >>"$files/$documents/licenses/SOURCES.txt"
    done < <(dpkg-query --search "${libraries[@]/#*\//*/$(gcc -print-multiarch)/}" | cut -d: -f1 | sort -u)
}
