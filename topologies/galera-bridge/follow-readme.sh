#!/usr/bin/env bash
# Follows docs/bridge/setup.md word for word: takes its commands from it, and runs them at two Galera clusters of three nodes. Site A has data.
#   topologies/galera-bridge/follow-readme.sh [11.8 SITES]    with that release at the sites a, b or ab
# Each site gets network, names and folders of its own, which needs root. WOLFSCALE_BINARY is the program; built if it is not set.
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/../../scripts/lib/setup.sh"
# shellcheck source=scripts/lib/demo.sh
. "$root/scripts/lib/demo.sh"
[ "$(id -u)" = 0 ] || die "this makes network namespaces, which needs root"
readme=$root/docs/bridge/setup.md
need_server_packages
need_packages iproute2
[ -n "${WOLFSCALE_BINARY:-}" ] || { need_build_packages; build --product wolfscale; }

other_sites=${2:-}
if [ $# -gt 0 ] && [ -z "${tree_programs:-}" ]; then
    # shellcheck source=scripts/lib/tree.sh
    . "$root/scripts/lib/tree.sh"
    need_tree "$1"
    need_tree_programs
    with_tree env tree_programs="$tree_programs" "$0" "$1" "${2:-ab}"
    exit
fi
program() { if [[ $other_sites = *$1* ]]; then echo "$tree_programs/$2"; else echo "$2"; fi; } # site, name
# Debian's settings, unless somebody has changed them for a server of this machine.
defaults='!include /etc/mysql/mariadb.conf.d/50-server.cnf'
[[ $(dpkg --verify mariadb-server) != *50-server.cnf* ]] || defaults=

dir=$(mktemp -d "${WOLFSCALE_LAB_DIR:-/tmp}/wolfscale-readme.XXXXXX")
chmod 755 "$dir"
declare -A site
finish() {
    local status=$? pids
    [ $status = 0 ] || "$root/scripts/lib/diagnose.sh" "$dir" || true
    # Whatever was started inside, by the network that it has.
    for name in "${!site[@]}"; do
        pids=$(for process in /proc/[0-9]*; do
            [ "$(readlink "$process/ns/net" 2>/dev/null)" != "$(readlink "/proc/${site[$name]}/ns/net")" ] || echo "${process#/proc/}"
        done)
        # shellcheck disable=SC2086
        kill -KILL $pids 2>/dev/null || true
    done
    wait 2>/dev/null || true
    rm -rf "$dir"
    exit $status
}
trap finish EXIT

# ── two places, with the page's names ──
mkdir "$dir/bin"
cp "${WOLFSCALE_BINARY:-$(bin_path)/wolfscale}" "$dir/bin/wolfscale"
cp "$root/packaging/wolfscale-setup" "$dir/bin/"
{ cat /etc/passwd; echo "wolfscale:x:64999:64999::/var/lib/wolfscale:/usr/sbin/nologin"; } >"$dir/passwd"
{ cat /etc/group; echo "wolfscale:x:64999:"; } >"$dir/group"
for number in 1 2; do
    name=$(tr 12 ab <<<$number)
    for node in 1 2 3; do echo "10.77.$number.$node galera-$name$node.example.com"; done
    echo "10.77.$number.10 bridge-$name.example.com"
done >"$dir/hosts"
echo "127.0.0.1 localhost $(hostname)" >>"$dir/hosts"

at() { # site, command…
    local name=$1
    shift
    nsenter --target "${site[$name]}" --mount --net --wd="$dir/$name" env PATH="$dir/bin:$PATH" "$@"
}
is_apart() { [ "$(readlink /proc/self/ns/net)" != "$(readlink "/proc/$1/ns/net")" ]; } # process
for name in a b; do
    mkdir -p "$dir/$name/etc" "$dir/$name/data"
    unshare --mount --net sleep infinity &
    site[$name]=$!
    disown
    wait_for "site $name has a place" 10 is_apart "${site[$name]}"
    # What the package makes.
    at $name bash -c "
        mount --make-rprivate / && mkdir -p /etc/wolfscale /var/lib/wolfscale
        mount --bind '$dir/$name/etc' /etc/wolfscale && mount --bind '$dir/$name/data' /var/lib/wolfscale
        for file in hosts passwd group; do mount --bind '$dir/'\$file /etc/\$file; done
        [ -z '$other_sites' ] || mount --bind '$dir/hosts' '${tree:-}/etc/hosts'
        chown wolfscale: /etc/wolfscale /var/lib/wolfscale && ip link set lo up"
done
ip link add wolfscale-a netns "${site[a]}" type veth peer name wolfscale-b netns "${site[b]}"
for number in 1 2; do
    name=$(tr 12 ab <<<$number)
    for host in 1 2 3 10; do at "$name" ip address add "10.77.$number.$host/16" dev "wolfscale-$name"; done
    at "$name" ip link set "wolfscale-$name" up
done

# ── two clusters as a DBA may have them: nothing is set for a bridge, and there are no binary logs ──
node_of() { # site, node, more options: starts it
    local name=$1 node=$2 folder=$dir/$1/$2 number
    number=$(tr ab 12 <<<"$name")
    shift 2
    cat >"$folder/my.cnf" <<CNF
$defaults
[mariadbd]
datadir = $folder/data
tmpdir = $folder
socket = $folder/socket
pid_file = $folder/pid
log_error = $folder/error.log
bind_address = 10.77.$number.$node
innodb_buffer_pool_size = 48M
innodb_log_file_size = 48M
binlog_format = ROW
innodb_autoinc_lock_mode = 2
wsrep_on = ON
wsrep_provider = /usr/lib/galera/libgalera_smm.so
wsrep_cluster_name = site-$name
wsrep_cluster_address = gcomm://10.77.$number.1,10.77.$number.2,10.77.$number.3
wsrep_node_address = 10.77.$number.$node
wsrep_node_name = $name$node
wsrep_sst_method = mariabackup
wsrep_sst_auth = root:
wsrep_provider_options = "gcache.size=32M;gmcast.listen_addr=tcp://10.77.$number.$node:4567"
!includedir $folder/conf.d
CNF
    at "$name" "$(program "$name" mariadbd)" --defaults-file="$folder/my.cnf" --user=root "$@" >/dev/null 2>&1 &
    disown
    wait_for "galera-$name$node is synced" 90 synced "$name" "$node"
}
sql() { mariadb --socket="$dir/$1/$2/socket" --user=root --skip-column-names --execute="$3"; } # site, node, statement
synced() { sql "$1" "$2" "SHOW STATUS LIKE 'wsrep_local_state_comment'" | grep -q Synced; }
stop() { # site, node
    local pid
    pid=$(cat "$dir/$1/$2/pid")
    kill "$pid"
    wait_for "galera-$1$2 is stopped" 60 test ! -e "/proc/$pid"
}
for name in a b; do
    for node in 1 2 3; do mkdir -p "$dir/$name/$node/conf.d"; done
    "$(program $name mariadb-install-db)" --no-defaults --datadir="$dir/$name/1/data" --skip-test-db \
        --tmpdir="$dir/$name/1" --auth-root-authentication-method=normal --innodb-log-file-size=48M >/dev/null
    node_of $name 1 --wsrep-new-cluster
    sql $name 1 "CREATE USER root@'%' IDENTIFIED BY 'secret'; GRANT ALL PRIVILEGES ON *.* TO root@'%' WITH GRANT OPTION"
    stop $name 1
    # The others begin with the same state, so none has to be sent.
    for node in 2 3; do
        cp -a "$dir/$name/1/data" "$dir/$name/$node/data"
        rm -f "$dir/$name/$node/data/galera.cache" "$dir/$name/$node/data/gvwstate.dat"
    done
    node_of $name 1 --wsrep-new-cluster
    for node in 2 3; do node_of $name $node; done
done
sql a 1 "CREATE DATABASE shop; USE shop; CREATE TABLE shop.items (id INT PRIMARY KEY, name VARCHAR(50));
    INSERT INTO shop.items SELECT seq, MD5(seq) FROM seq_1_to_10000; CREATE VIEW shop.names AS SELECT name FROM shop.items"

# ── the page ──
commands() { # site's letter in capitals: the lines of its first block of commands
    awk -v title="### At site $1" '$0 == title { here = 1 } here && /^```$/ { exit } here && inside { print }
        here && /^```sh$/ { inside = 1 }' "$readme"
}
install_option_file() { # site
    for node in 1 2 3; do cp "$dir/$1/etc/site-$1.cnf" "$dir/$1/$node/conf.d/99-wolfscale.cnf"; done
}
# The nodes have no binary logs, so the first run must ask for restarts.
set_up() { # site, command: does what the command and the page say. Leaves the command's output in $said
    local name=$1 command=$2 node
    ! said=$(at "$name" bash -c "$command" 2>&1 <<<secret) || die "no restart was asked for: $said"
    echo "$said"
    install_option_file "$name"
    for node in 1 2 3; do
        grep -qE "Restart MariaDB.*(galera-$name$node\.|10\.77\.[12]\.$node:)" <<<"$said" || die "galera-$name$node is not to be restarted"
        stop "$name" $node
        node_of "$name" $node
    done
    said=$(at "$name" bash -c "$command" 2>&1 <<<secret) || die "$said"
    echo "$said"
    grep -qx 'read_only = ON' "$dir/$name/etc/site-$name.cnf" || die "the option file lets the nodes start writable"
    install_option_file "$name"
}

token=
for name in a b; do
    command=$(commands "${name^^}")
    [ "$(grep -c . <<<"$command")" = 1 ] || die "$readme does not have one command for site $name"
    say "site $name: $command"
    set_up $name "${command//TOKEN/$token}"
    token=$(sed -n 's/.*wolfscale bridge join \([^ ]*\) NODE$/\1/p' <<<"$said")
done
is_healthy() { at b wolfscale status | grep '^Healthy'; }
wait_for "the bridge is healthy" 30 is_healthy
at b wolfscale status

say "a write at site a arrives on every node of site b"
sql a 2 "INSERT INTO shop.items VALUES (0, 'new')"
arrived() { [ "$(sql b "$1" "SELECT COUNT(*) FROM shop.names")" = 10001 ]; }
for node in 1 2 3; do wait_for "galera-b$node has all rows" 30 arrived $node; done

say "an application at site b writes and reads through its own agent"
by_proxy() { at b mariadb --host=bridge-b.example.com --port=8007 --user=root --password=secret --skip-column-names --execute="$1"; }
# In one session: another one may read at site B before the write has come back.
seen=$(by_proxy "INSERT INTO shop.items VALUES (-1, 'from b'); SELECT name FROM shop.items WHERE id = -1")
[ "$seen" = 'from b' ] || die "site b does not see its own write"
[ "$(sql a 1 'SELECT name FROM shop.items WHERE id = -1')" = 'from b' ] || die "the write has not reached the primary site"
