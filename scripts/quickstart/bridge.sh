# The quickstart's first part: two Galera clusters of three nodes, and a bridge between them. `socat` stands in for the WAN.
# shellcheck shell=bash
: "${dir:?}" "${wolfscale:?}"

sites=(frankfurt paris)
declare -A sql_port group_port peer_port wan_port http_port proxy_port wan_process

# The Galera clusters, as a DBA may already have them: with binary logs, and with nothing else set for a bridge.

write_option_file() { # site, node
    local node=$1-$2 folder=$dir/$1/$2
    cat >"$folder/my.cnf" <<CNF
[mariadbd]
user = $(id -un)
datadir = $folder/data
tmpdir = $folder
socket = $folder/socket
bind_address = 127.0.0.1
port = ${sql_port[$node]}
skip_name_resolve
innodb_buffer_pool_size = 32M
innodb_log_file_size = 16M
innodb_flush_log_at_trx_commit = 2
innodb_autoinc_lock_mode = 2
log_bin = binlog
log_slave_updates = ON
binlog_format = ROW
wsrep_on = ON
wsrep_provider = /usr/lib/galera/libgalera_smm.so
wsrep_cluster_name = $1
wsrep_cluster_address = gcomm://127.0.0.1:${group_port[$1-1]},127.0.0.1:${group_port[$1-2]},127.0.0.1:${group_port[$1-3]}
wsrep_node_name = $node
wsrep_node_address = 127.0.0.1:${group_port[$node]}
wsrep_node_incoming_address = 127.0.0.1:${sql_port[$node]}
wsrep_sst_method = mariabackup
wsrep_sst_auth = root:
wsrep_sst_receive_address = 127.0.0.1:$(free_port)
wsrep_provider_options = "gmcast.listen_addr=tcp://127.0.0.1:${group_port[$node]};ist.recv_addr=127.0.0.1:$(free_port);gcache.size=16M;pc.announce_timeout=PT1S"
CNF
}

galera_sql() { mariadb --no-defaults --socket="$dir/$1/$2/socket" --user=root -N -e "$3"; } # site, node, statement
is_synced() { [[ $(galera_sql "$1" "$2" "SHOW STATUS LIKE 'wsrep_local_state_comment'") = *Synced ]]; }

start_galera_node() { # site, node, options…
    background "$dir/$1/$2/mariadbd.log" mariadbd --defaults-file="$dir/$1/$2/my.cnf" "${@:3}"
    wait_for "$1-$2 is synced" 120 is_synced "$1" "$2" >/dev/null
}

start_galera_cluster() { # site
    local node
    start_galera_node "$1" 1 --wsrep-new-cluster
    galera_sql "$1" 1 "DROP USER root@'::1'; ALTER USER root@'127.0.0.1' IDENTIFIED BY 'root-secret'; SHUTDOWN"
    wait_for "$1-1 has stopped" 120 has_stopped $! >/dev/null
    rm "$dir/processes/$!"
    # Nodes that begin with the same files need no state transfer.
    for node in 2 3; do cp -a "$dir/$1/1/data" "$dir/$1/$node/data"; done
    start_galera_node "$1" 1 --wsrep-new-cluster
    for node in 2 3; do start_galera_node "$1" $node; done
    echo "   $1: three nodes are synced"
}
has_stopped() { ! is_running "$1"; }

# The bridge

at_site() { "$wolfscale" "${@:2}" --config "$dir/$1/wolfscale.toml"; } # site, arguments of wolfscale

# On a host of its own, an agent needs none of these options. Here they keep it on loopback, behind the WAN.
set_up() { # site, arguments of `wolfscale bridge`
    at_site "$1" bridge "${@:2}" "127.0.0.1:${sql_port[$1-1]}" --address "127.0.0.1:${wan_port[$1]}" \
        --set "node.bind_address=127.0.0.1:${peer_port[$1]}" --set "api.bind_address=127.0.0.1:${http_port[$1]}" \
        --set "proxy.bind_address=127.0.0.1:${proxy_port[$1]}" --set "relay.bind_address=127.0.0.1:$(free_port)" \
        --set galera.transfer_port=0 <<<root-secret 2>&1 | tee "$dir/$1/setup.log" | sed 's/^/   | /'
    touch "$dir/processes/$(cat "$dir/$1/$1.data.pid")"
}

site_is() { curl -fsS -m 5 "http://127.0.0.1:${http_port[$1]}/status" | jq -e --arg state "$2" '.database.state == $state'; }
summary() { at_site "$1" status | sed '/^$/,$d'; }
summary_is() { [[ $(summary "$1") = "$2"* ]]; } # site, first word
show_summary() { summary "$1" | sed 's/^/   | /'; }

connect_wan() {
    local site
    for site in "${sites[@]}"; do
        background "$dir/$site/socat.log" socat "TCP-LISTEN:${wan_port[$site]},bind=127.0.0.1,reuseaddr,fork,nodelay" \
            "TCP:127.0.0.1:${peer_port[$site]},nodelay"
        wan_process[$site]=$!
    done
}

# The application. It always connects to the agent in Frankfurt, and each row records the Galera node that wrote it.

orders=0
write_orders() { # count
    seq -f 'INSERT INTO orders VALUES (%.0f, @@wsrep_node_name);' $((orders + 1)) $((orders + $1)) |
        mariadb --no-defaults -h 127.0.0.1 -P "${proxy_port[frankfurt]}" -u app -papp-secret shop
    orders=$((orders + $1))
}
orders_at() { galera_sql "$1" "${2:-1}" "SELECT COUNT(*) FROM shop.orders"; } # site, node
has_all_orders() { local node; for node in 1 2 3; do [ "$(orders_at "$1" $node)" = $orders ] || return 1; done; }
show_orders() { echo "   rows: $(orders_at frankfurt) in frankfurt, $(orders_at paris) in paris"; }

describe_bridge() {
    say "the bridge keeps running; paris is the primary site"
    for site in "${sites[@]}"; do
        echo "   $site: console http://127.0.0.1:${http_port[$site]}/   mariadb -h 127.0.0.1 -P ${proxy_port[$site]} -u app -papp-secret shop"
    done
    echo "   $wolfscale status --config $dir/paris/wolfscale.toml"
    echo "   stop it: kill -9 -- $(printf -- '-%s ' "${bridge_processes[@]##*/}")"
}

say "two Galera clusters of three nodes"
for site in "${sites[@]}"; do
    mkdir -p "$dir/$site"/{1,2,3}
    for node in 1 2 3; do sql_port[$site-$node]=$(free_port) group_port[$site-$node]=$(free_port); done
    for node in 1 2 3; do write_option_file "$site" $node; done
    peer_port[$site]=$(free_port) wan_port[$site]=$(free_port) http_port[$site]=$(free_port) proxy_port[$site]=$(free_port)
done
mariadb-install-db --no-defaults --datadir="$dir/frankfurt/1/data" --tmpdir="$dir/frankfurt/1" --skip-test-db \
    --skip-name-resolve --auth-root-authentication-method=normal --innodb-log-file-size=16M >"$dir/install.log" 2>&1
cp -a "$dir/frankfurt/1/data" "$dir/paris/1/data"
starting=()
for site in "${sites[@]}"; do
    start_galera_cluster "$site" &
    starting+=($!)
done
for pid in "${starting[@]}"; do wait "$pid"; done
galera_sql frankfurt 1 "CREATE DATABASE shop; CREATE TABLE shop.orders (id INT PRIMARY KEY, written_by VARCHAR(20));
    CREATE USER app IDENTIFIED BY 'app-secret'; GRANT ALL ON shop.* TO app"

connect_wan
say "in frankfurt: wolfscale bridge create NODE"
set_up frankfurt create
say "in paris: wolfscale bridge join TOKEN NODE"
set_up paris join "$(grep -o 'wolfscale-[^ ]*@[^ ]*' "$dir/frankfurt/setup.log")"

say "an application writes 200 rows in frankfurt"
write_orders 200
wait_for "every node in paris has them" 120 has_all_orders paris
show_orders

say "the link is cut, and the application writes 800 more"
kill_groups "${wan_process[@]}"
write_orders 800
wait_for "the status reports the outage" 60 summary_is frankfurt Degraded
show_summary frankfurt
show_orders

say "the link is restored"
connect_wan
wait_for "paris has caught up" 120 has_all_orders paris
show_orders
for site in "${sites[@]}"; do wait_for "$site reports a healthy bridge" 120 summary_is "$site" Healthy; done

say "wolfscale switchover paris"
at_site frankfurt switchover paris --yes
wait_for "frankfurt is the standby site" 120 site_is frankfurt replica
say "the application writes 200 more, at the same address"
write_orders 200
for site in "${sites[@]}"; do wait_for "every node in $site has them" 120 has_all_orders "$site"; done
galera_sql frankfurt 1 "SELECT CONCAT('   ', COUNT(*), ' rows were written by ', written_by) FROM shop.orders GROUP BY written_by"
show_summary paris

say "wolfscale verify compares the rows of both sites"
at_site paris verify
echo "   $orders confirmed writes, on all six nodes"
bridge_processes=("$dir"/processes/*)
