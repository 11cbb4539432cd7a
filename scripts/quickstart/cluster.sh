# The quickstart's second part: a cluster of three ordinary servers loses its leader, and no confirmed write.
# shellcheck shell=bash
: "${dir:?}" "${wolfscale:?}"

declare -A agent api sql peer

# This machine may be slow, and these writes are not retried.
export WOLFSCALE_API_WRITE_TIMEOUT_MS=60000

database_pid() { cat "$dir/$1/data/run/mariadbd.pid"; }

start() { # node, arguments of wolfscale
    background "$dir/$1/agent.log" "$wolfscale" "${@:2}" --config "$dir/$1/wolfscale.toml"
    agent[$1]=$!
}

status_of() { curl -fsS -m 5 "http://127.0.0.1:${api[$1]}/status" 2>/dev/null; }

is_leader() { status_of "$1" | jq -e '.raft.state == "leader" and .database.writable' >/dev/null; }
find_leader() {
    for node in 1 2 3; do
        if kill -0 "${agent[$node]}" 2>/dev/null && is_leader $node; then leader=$node; return 0; fi
    done
    return 1
}
all_active() {
    find_leader && curl -fsS -m 5 "http://127.0.0.1:${api[$leader]}/cluster/nodes" |
        jq -e 'length == 3 and all(.state == "active")' >/dev/null
}
mariadb_at() { local node=$1; shift; mariadb -h 127.0.0.1 -P "${sql[$node]}" -u app -papp-secret -N shop "$@"; }
post() { curl -fsS -m 60 -X POST "http://127.0.0.1:${api[$1]}$2" -H 'Content-Type: application/json' -d "$3"; }

describe_cluster() {
    say "the cluster keeps running"
    for node in 1 2 3; do
        echo "   node-$node: http://127.0.0.1:${api[$node]}/status   mariadb -h 127.0.0.1 -P ${sql[$node]} -u app -papp-secret shop"
    done
    echo "   These are the databases themselves, without the proxy: only the leader's takes writes. Now node-$leader leads."
    echo "   stop it: kill ${agent[*]}   (data in $dir)"
}

say "three MariaDB servers, each with an agent"
for node in 1 2 3; do
    mkdir -p "$dir/$node"
    api[$node]=$(free_port) sql[$node]=$(free_port) peer[$node]=$(free_port)
    cat >"$dir/$node/wolfscale.toml" <<TOML
[node]
id = "node-$node"
bind_address = "127.0.0.1:${peer[$node]}"
data_dir = "$dir/$node/data"

[database]
host = "127.0.0.1"
port = ${sql[$node]}
user = "app"
password = "app-secret"
database = "shop"

[api]
bind_address = "127.0.0.1:${api[$node]}"

[proxy]
enabled = false
TOML
done
start 1 start --bootstrap
wait_for "node-1 has installed its database and leads" 240 is_leader 1
start 2 join "127.0.0.1:${peer[1]}"
start 3 join "127.0.0.1:${peer[1]}"
wait_for "node-2 and node-3 have caught up and vote" 240 all_active
"$wolfscale" members --config "$dir/1/wolfscale.toml"

say "a write by HTTP, to a follower, which passes it on to the leader"
post 2 /write/ddl '{"ddl": "CREATE TABLE users (id BIGINT PRIMARY KEY, name VARCHAR(100))"}'; echo
post 2 /write/insert '{"table": "users", "values": {"name": "Alice"}}'; echo
say "a write by the mariadb client, to the leader's database"
wait_for "a node leads" 120 find_leader
mariadb_at "$leader" -e "INSERT INTO users VALUES (1, 'Bob'); SELECT * FROM users"

say "kill -9 of the leader's agent and of its database, while a client writes"
: >"$dir/written"
(
    trap - EXIT
    i=1000
    while [ ! -e "$dir/stop" ]; do
        for node in 1 2 3; do
            if mariadb_at $node --connect-timeout=1 -e "INSERT INTO users VALUES ($i, 'row $i')" 2>/dev/null; then
                echo "$(date +%s%N) $i" >>"$dir/written"
                break
            fi
        done
        i=$((i + 1))
    done
) &
writer=$!
has_written() { [ "$(wc -l <"$dir/written")" -ge "$1" ]; }
wait_for "the client is writing" 120 has_written 20
wait_for "a node leads" 120 find_leader
old=$leader
kill -KILL "${agent[$old]}" "$(database_pid "$old")"
wait_for "another node leads and takes writes" 120 find_leader
"$wolfscale" members --config "$dir/$leader/wolfscale.toml"
wait_for "the client is writing again" 120 has_written $(($(wc -l <"$dir/written") + 20))
say "the old leader comes back"
start "$old" start
wait_for "all three are active again" 240 all_active
touch "$dir/stop"
wait $writer
awk 'NR > 1 && $1 - last > gap { gap = $1 - last } { last = $1 }
     END { printf "   writes were refused for %.0f ms\n", gap / 1e6 }' "$dir/written"

say "what was confirmed is there, on every node"
confirmed=$(($(wc -l <"$dir/written") + 2))
same_position() {
    [ "$(for node in 1 2 3; do mariadb_at $node -e 'SELECT @@gtid_binlog_pos' || echo "none at $node"; done |
        sort -u | wc -l)" = 1 ]
}
# A transaction is in the binlog before its rows can be seen.
same_rows() {
    [ "$(for node in 1 2 3; do mariadb_at $node -e 'CHECKSUM TABLE shop.users' || echo "none at $node"; done |
        sort -u | wc -l)" = 1 ]
}
wait_for "all three have applied the same transactions" 120 same_position
wait_for "all three hold the same rows" 60 same_rows
for node in 1 2 3; do
    printf '   node-%s: %s rows, checksum %s\n' $node "$(mariadb_at $node -e 'SELECT COUNT(*) FROM shop.users')" \
        "$(mariadb_at $node -e 'CHECKSUM TABLE shop.users' | cut -f2)"
done
absent=$(cut -d' ' -f2 "$dir/written" | sort >"$dir/a"; mariadb_at 1 -e 'SELECT id FROM shop.users' | sort >"$dir/b"
    comm -23 "$dir/a" "$dir/b" | wc -l)
[ "$absent" = 0 ] || die "$absent confirmed writes are missing"
echo "   $confirmed confirmed writes, none missing"
