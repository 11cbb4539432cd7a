#!/usr/bin/env bash
# Runs tests on a cluster of its own, for conformance.sh:
#   session.sh direct|proxied WORK RESULTS [--no-build]
# WORK/direct.tests or WORK/proxied.tests names the tests. Their answers, a summary and the agents' warnings go to RESULTS/direct or RESULTS/proxied.
set -euo pipefail
way=$1 work=$2 results=$3/$1
folder=$work/$way
mkdir -p "$results" "$folder"/{log,tmp,run}
set -- "${@:4}" --dir "$folder/cluster"
# shellcheck source=topologies/lib/local.sh
. "$(dirname "$0")/../../topologies/lib/local.sh"
# shellcheck source=scripts/conformance/select.sh
. "$(dirname "$0")/select.sh"

# What the tests expect of a server, as far as it does not matter to a cluster. Commas separate the options.
server_options=innodb_buffer_pool_size=128M,character_set_server=latin1,default_storage_engine=myisam,max_allowed_packet=16M
server_options+=,use_stat_tables=preferably,histogram_type=json_hb,local_infile=1,skip_name_resolve=OFF,secure_file_priv=$work
declare -A proxy logs original

root_at() { local name=$1; shift; mariadb -S "$dir/$name/data/run/mariadbd.sock" -u root -N "$@"; }

# Accounts, schemas and folders that the tests expect.
prepare_cluster() {
    local name value
    root_at "$leader" -e "
        ALTER USER root@localhost IDENTIFIED BY '';
        CREATE DATABASE test;
        CREATE DATABASE mtr;
        CREATE PROCEDURE mtr.add_suppression(pattern VARCHAR(255)) BEGIN END"
    for name in "${nodes[@]}"; do
        # Tests name them ../../tmp and ../../std_data, from the server's datadir.
        ln -s "$folder/tmp" "$folder/std_data" "$dir/$name"
    done
    cp -r "$installed/std_data" "$folder/std_data"
    wait_for "the accounts are known everywhere" 30 same_position "${nodes[@]}"
    while IFS=$'\t' read -r name value; do original[$name]=$value; done < <(root_at "$leader" -e "$settings")
    write_client_options
    read_environment
}

write_client_options() {
    # Followers' proxies send writes to the leader, whoever that is.
    port=${sql[$leader]}
    if [ "$way" = proxied ]; then
        local name
        for name in "${nodes[@]}"; do [ "$name" = "$leader" ] || port=${proxy[$name]}; done
    fi
    cat >"$folder/my.cnf" <<END
[client]
host=127.0.0.1
port=$port
user=root
protocol=tcp
[mysqlbinlog]
character-sets-dir=/usr/share/mysql/charsets
local-load=$folder/tmp
END
}

# Tests use a hundred variables, which mariadb-test-run sets. A test that writes them down gives them away.
read_environment() {
    local tree=$work/tree
    if [ ! -d "$tree" ]; then
        mkdir "$tree"
        for name in bin sbin lib share; do ln -s "/usr/$name" "$tree/$name"; done
        cp -r "$installed" "$tree/mysql-test"
        # shellcheck disable=SC2016  # a variable of the test
        echo '--exec env -0 > $MYSQLTEST_VARDIR/environment' >"$tree/mysql-test/main/environment.test"
    fi
    (cd "$tree/mysql-test" && timeout 60 env -i PATH="$PATH" HOME="$HOME" LANG=C.UTF-8 ./mariadb-test-run.pl \
        --extern host=127.0.0.1 --extern port="$port" --extern user=root --extern protocol=tcp \
        --vardir="$folder" --nocheck-testcases --record main.environment) >"$folder/log/environment.log" 2>&1 || true
    [ -s "$folder/environment" ] || die "mariadb-test-run cannot run a test: $(tail -n 5 "$folder/log/environment.log")"
    write_client_options
    mapfile -d '' -t environment < <(grep -zvE '^(BIG_TEST|MTR_TEST_NAME|MYSQLTEST_FILE|MTR_SUITE_DIR|PWD|SHLVL|_)=' "$folder/environment")
    environment+=(MASTER_MYPORT="$port" DEFAULT_MASTER_PORT="$port" MASTER_MYSOCK=/nonexistent)
}

# run_test main.alias: leaves its answers in results, and a line in "summary".
run_test() {
    local name=$1 status=0 outcome began=$SECONDS suite=$work/tree/mysql-test file
    suite=$suite/$(suite_folder "${name%.*}")
    file=$suite/${name##*.}.test
    [ -f "$file" ] || file=$suite/t/${name##*.}.test
    # compat/oracle has a folder in its name.
    mkdir -p "$(dirname "$results/$name")"
    (cd "$work/tree/mysql-test" && exec env -i "${environment[@]}" MTR_TEST_NAME="$name" MYSQLTEST_FILE="$file" MTR_SUITE_DIR="$suite/" \
        timeout --kill-after=5 60 mariadb-test --defaults-file="$folder/my.cnf" --silent --tmpdir="$folder/tmp" \
        --character-sets-dir=/usr/share/mysql/charsets --logdir="$folder/log" --database=test \
        --timer-file="$folder/log/timer" --suite-dir="$suite/" --test-file="$file" --tail-lines=0 --record \
        ${protocol:+"--$protocol-protocol"} \
        --result-file="$results/$name.result") >"$folder/log/last" 2>&1 </dev/null || status=$?
    case $status in
    0) outcome=passed ;;
    62) outcome=skipped ;;
    124 | 137) outcome=timeout ;;
    *) outcome=failed ;;
    esac
    # Where it ended is part of the answer.
    [ $outcome = failed ] && cat "$folder/log/last" >>"$results/$name.result"
    echo "$name $outcome $((SECONDS - began))" >>"$results/summary"
    finished=$((finished + 1))
    printf '\r\033[K   %s of %s  %s' "$finished" "$total" "$name"
    if ! clean_up; then
        wait_for "a leader" 60 find_leader
        write_client_options
        clean_up || true
    fi
    note_trouble "$name"
}

settings="SELECT VARIABLE_NAME, VARIABLE_VALUE FROM information_schema.GLOBAL_VARIABLES
    WHERE VARIABLE_NAME NOT RLIKE '^(gtid|rpl|wsrep)' ORDER BY 1"

# Statements that remove what a test has left behind. A DROP DATABASE that fails at a stray file does not log its routines.
leftovers="
    SELECT CONCAT('DROP ', type, ' test.\`', REPLACE(name, '\`', '\`\`'), '\`;') FROM mysql.proc WHERE db = 'test';
    SELECT CONCAT('DROP DATABASE \`', REPLACE(SCHEMA_NAME, '\`', '\`\`'), '\`;') FROM information_schema.SCHEMATA
        WHERE SCHEMA_NAME NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema', 'app', 'test', 'mtr')
    UNION ALL SELECT 'DROP DATABASE IF EXISTS test; CREATE DATABASE test;' FROM DUAL
        WHERE EXISTS (SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'test')
        OR EXISTS (SELECT 1 FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA = 'test')
        OR NOT EXISTS (SELECT 1 FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = 'test')
    UNION ALL SELECT CONCAT('DROP ', IF(JSON_VALUE(Priv, '$.is_role'), 'ROLE ', 'USER '), QUOTE(User),
        IF(JSON_VALUE(Priv, '$.is_role'), '', CONCAT('@', QUOTE(Host))), ';') FROM mysql.global_priv
        WHERE User NOT IN ('root', 'app', 'mariadb.sys', 'wolfscale_agent', 'PUBLIC')"

# A test that failed has left schemas, accounts and settings behind. Fails if the server leads no more.
clean_up() {
    local name value found statements=
    found=$(root_at "$leader" -e "$leftovers; $settings" 2>/dev/null) || return 1
    while IFS=$'\t' read -r name value; do
        if [[ $name = DROP\ * ]]; then
            statements+=$name
        elif [ "$name" = READ_ONLY ] && [ "$value" != OFF ]; then
            return 1
        elif [ "${original[$name]-}" != "$value" ]; then
            value=${original[$name]-}
            [[ $value =~ ^[0-9.]+$ ]] || value="'$value'"
            statements+="SET GLOBAL $name = $value;"
        fi
    done <<<"$found"
    [ -z "$statements" ] || root_at "$leader" --force -e "$statements" 2>/dev/null || true
}

# Warnings of the agents since the last test.
note_trouble() {
    local node line
    for node in "${nodes[@]}"; do
        while read -r -u "${logs[$node]}" line; do
            if [[ $line =~ \ (warning|error|critical)\  && ! $line =~ (tables outside InnoDB|control line to) ]]; then
                echo "$1 $node $line" >>"$results/trouble"
            fi
        done
    done
}

# All follow, and hold the same.
check_members() {
    local node
    echo
    wait_for "all members are active" 300 all_active
    wait_for "all have applied the same transactions" 300 same_position "${nodes[@]}"
    for node in "${nodes[@]}"; do
        { root_at "$node" -e "
            SELECT Host, User, Priv FROM mysql.global_priv WHERE User NOT IN ('wolfscale_agent') ORDER BY 1, 2;
            SELECT * FROM mysql.db ORDER BY 1, 2, 3; SELECT * FROM mysql.roles_mapping ORDER BY 1, 2, 3;
            SELECT * FROM mysql.tables_priv ORDER BY 1, 2, 3, 4; SELECT db, name, type, body FROM mysql.proc ORDER BY 1, 2, 3;
            SELECT TABLE_SCHEMA, TABLE_NAME, ENGINE, TABLE_COLLATION FROM information_schema.TABLES ORDER BY 1, 2"
        } >"$results/$node.members" 2>&1
    done
    [ "$(sha256sum "$results"/*.members | cut -d' ' -f1 | sort -u | wc -l)" = 1 ] ||
        die "the members differ; compare $results/*.members"
    echo "   all members are equal"
}

begin
for i in 1 2 3; do
    proxy[db-$i]=$(free_port)
    # Tests keep a processor busy for seconds; that is no reason to elect another leader.
    node "db-$i" "$root/topologies/standard-ha/db-$i.toml" 127.0.0.1 env \
        WOLFSCALE_PROXY_ENABLED=true WOLFSCALE_PROXY_BIND_ADDRESS="127.0.0.1:${proxy[db-$i]}" \
        WOLFSCALE_CLUSTER_ELECTION_TIMEOUT_MIN_MS=5000 WOLFSCALE_CLUSTER_ELECTION_TIMEOUT_MAX_MS=9000 \
        WOLFSCALE_DATABASE_SERVER_OPTIONS="$server_options"
done
start_all
prepare_cluster
# What was logged while the cluster formed is no test's fault.
for i in "${nodes[@]}"; do
    exec {log}<"$dir/$i/agent.log"
    cat <&"$log" >/dev/null
    logs[$i]=$log
done
finished=0 total=$(wc -l <"$work/$way.tests")
while read -r name; do run_test "$name"; done <"$work/$way.tests"
check_members
