# The hosts that docs/tutorial.md begins with: a Galera cluster at each of two sites, and sample data at site A.
# Site A has the hosts a1, a2, … at 10.0.1.11, 10.0.1.12, …; site B has b1, b2, … at 10.0.2.11, ….
# shellcheck shell=bash
: "${work:?}" "${package:?}" "${base_image:?}"

root_password=practice-password

host_names() { podman ps --all --format '{{.Names}}' | sort; }
site_number() { tr ab 12 <<<"${1:0:1}"; } # site or host
address_of() { echo "10.0.$(site_number "$1").1${1:1}"; } # host

on_failure() {
    local host
    for host in $(host_names); do
        podman exec "$host" journalctl --no-pager --lines 40 --unit wolfscale --unit mariadb | cut -c1-400
    done
}

start_hosts() { # nodes per site, the page
    local site node host hosts=() names=() pid pids=()
    for site in a b; do
        quietly podman network create --disable-dns --subnet "10.0.$(site_number $site).0/24" site-$site
        for node in $(seq "$1"); do
            hosts+=("$site$node")
            names+=(--add-host "$site$node:$(address_of "$site$node")")
        done
    done
    # The sites see each other's real addresses, not those of a masquerading router.
    iptables --table nat --insert POSTROUTING --jump ACCEPT
    mkdir -m 755 "$work/backup"
    for host in "${hosts[@]}"; do
        # NET_ADMIN lets the reader cut the link with a route.
        quietly podman run --detach --name "$host" --hostname "$host" --systemd always --cap-add NET_ADMIN,SYS_PTRACE \
            --network "site-${host:0:1}" --ip "$(address_of "$host")" "${names[@]}" --workdir /root \
            --volume "$work/backup:/mnt/backup" "$base_image" /sbin/init
    done
    for site in a b; do
        start_cluster $site "$1" &
        pids+=($!)
    done
    for pid in "${pids[@]}"; do wait "$pid"; done
    # The page's only block of SQL is its sample data.
    awk '/^```/ { inside = $0 == "```sql"; next } inside' "$2" | podman exec --interactive a1 mariadb
}

start_cluster() { # site, nodes
    local node host members=
    # A node without other members bootstraps its cluster at every start.
    [ "$2" = 1 ] || members=$(seq --separator , --format "$1%g" "$2")
    for node in $(seq "$2"); do
        host=$1$node
        eventually "$host has booted" 300 podman exec "$host" systemctl is-active mariadb
        podman exec --interactive "$host" sh -c 'cat >wolfscale.deb' <"$package"
        podman exec "$host" sh -c "umask 077 && echo $root_password >password"
        galera_options "$host" "$members" | podman exec --interactive "$host" sh -c 'cat >/etc/mysql/mariadb.conf.d/70-galera.cnf'
        # A first boot enables every unit. The socket unit would hold the port that Galera's recovery needs.
        podman exec "$host" systemctl --quiet disable --now mariadb.socket garb.service
        podman exec "$host" sh -c 'systemctl reset-failed && systemctl stop mariadb'
        if [ "$node" = 1 ]; then
            podman exec "$host" galera_new_cluster
            podman exec "$host" mariadb --execute "
                GRANT ALL ON *.* TO root@'%' IDENTIFIED BY '$root_password' WITH GRANT OPTION;
                GRANT RELOAD, PROCESS, LOCK TABLES, BINLOG MONITOR ON *.* TO mysql@localhost"
        else
            podman exec "$host" systemctl start mariadb
        fi
    done
}

galera_options() { # host, the cluster's hosts
    cat <<TEXT
[mariadb]
bind_address = 0.0.0.0
server_id = $(site_number "$1")01
log_bin = binlog
log_slave_updates = ON
binlog_format = ROW
sync_binlog = 1
innodb_flush_log_at_trx_commit = 1
innodb_autoinc_lock_mode = 2
innodb_log_file_size = 32M
wsrep_on = ON
wsrep_provider = /usr/lib/galera/libgalera_smm.so
wsrep_provider_options = "gcache.size=32M"
wsrep_cluster_name = site-${1:0:1}
wsrep_cluster_address = gcomm://$2
wsrep_node_name = $1
wsrep_node_address = $(address_of "$1")
wsrep_sst_method = mariabackup
wsrep_sst_auth = mysql:
TEXT
}
