# The files that every package format installs. Sourced by scripts/package.sh.
# shellcheck shell=bash
: "${root:?}" "${binary:?}" "${work:?}" "${files:?}" "${version:?}"

documents=usr/share/doc/wolfscale
# shellcheck disable=SC2034  # the formats use it
summary='Replication agent for MariaDB and Galera'
# shellcheck disable=SC2034
description="WolfScale bridges Galera clusters across a WAN, with one agent per datacenter.
It ships transactions over compressed mutual TLS, resumes after outages, and
moves the primary site with one command. Beside ordinary MariaDB servers, it
makes a strongly consistent cluster with automatic failover.

This package contains the agent, which also makes backups and restores to a
point in time, the proxy that applications connect through, and the manual."

put() { install -D -m "$1" "$2" "$files/$3"; } # mode, file, place

stage_files() { # the system's folder for zsh completions
    stage_programs
    stage_completions "$1"
    stage_man_pages
    stage_manual
    stage_licences
}

stage_programs() {
    local script unit
    put 755 "$binary" usr/bin/wolfscale
    strip --strip-unneeded --remove-section=.comment --remove-section=.note "$files/usr/bin/wolfscale"
    chrpath --delete "$files/usr/bin/wolfscale" >/dev/null
    put 755 "$root/packaging/wolfscale-setup" usr/sbin/wolfscale-setup
    for script in setup-proxy restart-agent; do put 755 "$root/packaging/$script" usr/lib/wolfscale/$script; done
    for unit in wolfscale wolfscale-proxy; do put 644 "$root/packaging/$unit.service" usr/lib/systemd/system/$unit.service; done
    put 644 "$root/packaging/wolfscale.sysusers" usr/lib/sysusers.d/wolfscale.conf
    put 644 "$root/packaging/wolfscale.tmpfiles" usr/lib/tmpfiles.d/wolfscale.conf
}

stage_completions() { # folder for zsh
    local entry
    for entry in bash:usr/share/bash-completion/completions/wolfscale "zsh:$1/_wolfscale" \
        fish:usr/share/fish/vendor_completions.d/wolfscale.fish; do
        "$binary" --generate-completion-script "${entry%%:*}" | sed '1{/^#!/d}' >"$work/completion"
        put 644 "$work/completion" "${entry#*:}"
    done
}

stage_man_pages() {
    local page
    "$binary" --experimental-dump-help | python3 "$root/packaging/man_pages.py" "$work/man" "${version%%~*}" \
        "$(date -u -d "@$SOURCE_DATE_EPOCH" +%F)" "$("$root/packaging/wolfscale-setup" --help)"
    for page in "$work"/man/*; do put 644 "$page" "usr/share/man/man${page##*.}/${page##*/}"; done
    gzip -9n "$files"/usr/share/man/man*/*
}

# The manual keeps its layout, so that its links work. Messages and alerts name its pages.
stage_manual() {
    local page
    "$binary" init --node-id db-1 --output "$work/wolfscale.toml" >/dev/null
    sed -i -e 's|^password = .*|password = "CHANGE ME"|' -e 's|^token_file = .*|token_file = "/etc/wolfscale/wolfscale.token"|' \
        "$work/wolfscale.toml"
    put 644 "$work/wolfscale.toml" $documents/examples/wolfscale.toml
    put 644 "$root/topologies/standard-ha/proxy.toml" $documents/examples/proxy.toml
    while IFS= read -r page; do put 644 "$root/$page" "$documents/$page"; done < <(
        cd "$root" && printf '%s\n' README.md CHANGELOG.md CONTRIBUTING.md SECURITY.md &&
            find docs dashboards topologies -regextype posix-extended -regex '.*\.(md|yml|json|toml|cfg|png)' | sort
    )
}

# The licences and notices of everything that is linked into the program, from the sources of this build.
stage_licences() {
    local checkouts=$root/.build/checkouts toolchain file package
    [ -d "$checkouts" ] || checkouts=$root/.build-quick/checkouts
    [ -d "$checkouts" ] || die "the licences are taken from the sources of the Swift packages; run: swift package resolve"
    need_swift
    toolchain=$(swift -print-target-info | sed -n 's/.*"runtimeResourcePath": "\(.*\)".*/\1/p')/../..
    put 644 "$root/packaging/THIRD-PARTY.md" $documents/licenses/README.md
    put 644 "$toolchain/share/swift/LICENSE.txt" $documents/licenses/swift/LICENSE.txt
    for file in "$checkouts"/*/{LICENSE,NOTICE}*; do put 644 "$file" "$documents/licenses/${file#"$checkouts"/}"; done
    put 644 "$checkouts/swift-nio/Sources/CNIOLLHTTP/LICENSE" $documents/licenses/llhttp/LICENSE
    sed -n '/^\/\/ MIT License/,/^\/\/---/s|^// \?||p' "$checkouts/TOMLKit/Sources/CTOML/Sources/toml.hpp" | grep -v '^---' >"$work/licence"
    put 644 "$work/licence" $documents/licenses/tomlplusplus/LICENSE
    for package in libicu72 libsqlite3-0 libstdc++6; do stage_licence_of_debian_package $package; done
}

stage_licence_of_debian_package() { # package
    local owner=$1 copyright download text
    # GCC's libraries have only a link to the folder of this package.
    [[ $1 != libstdc++6 && $1 != libgcc-s1 ]] || owner=gcc-12-base
    copyright=/usr/share/doc/$owner/copyright download=$root/.build/licences/$owner
    if [ ! -e "$copyright" ]; then
        # Container images often leave out /usr/share/doc.
        copyright=$download$copyright
        mkdir -p "$download"
        [ -e "$copyright" ] || (cd "$download" && apt-get download -qq "$owner" && dpkg-deb --extract ./*.deb .) ||
            die "cannot download the package $owner, for its licence; run \`apt-get update\`, and try again"
    fi
    put 644 "$copyright" "$documents/licenses/$1/copyright"
    # Debian's copyright files refer to these texts instead of containing them.
    while IFS= read -r text; do
        [ ! -f "$text" ] || put 644 "$text" "$documents/licenses/common-licenses/${text##*/}"
    done < <(grep -oE '/usr/share/common-licenses/[A-Za-z0-9.-]*[A-Za-z0-9]' "$copyright" | sort -u)
}
