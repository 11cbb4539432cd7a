# Lets the program that is built on Debian 12 run on Ubuntu 22.04 and RHEL 9 too (docs/decisions/0069-one-program-for-all-systems.md).
# shellcheck shell=bash
: "${root:?}"

link_libraries=$root/.build/link-libraries

# Fills a folder that the linker searches before the system's.
need_link_libraries() {
    local library file
    rm -rf "$link_libraries"
    mkdir -p "$link_libraries/pkgconfig"
    # SwiftPM takes its search path from the libraries' pkg-config files.
    for file in "$(pkg-config --variable=pcfiledir libcurl)"/*.pc; do
        sed "s|^libdir=.*|libdir=$link_libraries|" "$file" >"$link_libraries/pkgconfig/${file##*/}"
    done
    # RHEL 9's SQLite cannot open the agent's STRICT tables, and its libstdc++ lacks a symbol version.
    for library in libsqlite3.a libstdc++.a; do ln -s "$(g++ -print-file-name=$library)" "$link_libraries/$library"; done
    # Only Debian gives libcurl's symbols a version. The stub has none, so the program accepts any libcurl.so.4.
    nm --dynamic --defined-only --without-symbol-versions "$(gcc -print-file-name=libcurl.so)" |
        awk '$2 == "T" { print "void " $3 "(void) {}" }' |
        gcc -shared -fPIC -x c - -Wl,-soname,libcurl.so.4 -o "$link_libraries/libcurl.so"
    gcc -c -O2 -fPIC -fno-builtin -fvisibility=hidden "$root/packaging/link/glibc.c" -o "$link_libraries/glibc.o"
}

# Prints what keeps a program from running on RHEL 9, if anything.
portability_faults() { # program
    objdump -T "$1" | awk '/GLIBC_2\.(3[5-9]|[4-9][0-9])|GLIBCXX_|CURL_OPENSSL/ { print $NF }'
    readelf -d "$1" | grep -oE 'lib(sqlite3|swiftCore)\.so' || true
}
