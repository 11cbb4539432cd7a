#!/usr/bin/env bash
# Tests the Helm chart against a real Kubernetes API server, and runs its pods with podman. Needs root.
#
#   WOLFSCALE_BINARY=PATH Tests/Deploy/kubernetes-test.sh
set -euo pipefail
shopt -s inherit_errexit
# shellcheck source=scripts/lib/setup.sh
source "$(dirname "$0")/../../scripts/lib/setup.sh"
# shellcheck source=scripts/lib/test-tools.sh
source "$root/scripts/lib/test-tools.sh"
# shellcheck source=scripts/lib/containers.sh
source "$root/scripts/lib/containers.sh"

for tool in kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=4.2.0 etcd=3.4.16; do
    need_conda_package "${tool/=/-}" $tool || die "Kubernetes and Helm come from conda-forge; install micromamba"
    PATH=$root/.build/${tool/=/-}/bin:$PATH
done
need_packages openssl
need_unpacked prometheus usr/bin/promtool
begin_container_test "$@"

# shellcheck source=Tests/Deploy/kubernetes/simulated-node.sh
source "$root/Tests/Deploy/kubernetes/simulated-node.sh"
cd "$root/Tests/Deploy/kubernetes"
chart=$work/wolfscale.tgz
cluster=(--values cluster.yaml)
bridge=(--values bridge.yaml --set bridge.site=frankfurt --set 'bridge.galeraNodes[0].host=galera-frankfurt')
proxies=("${bridge[@]}" --values proxies.yaml)

deploy() { # release, Helm's options…
    quietly helm upgrade --install "$1" "$chart" --set "image.repository=${image%:*}" --set-string "image.tag=${image#*:}" "${@:2}"
}

# The chart

check_accepted() { # what, Helm's options…
    check "helm lint accepts $1" helm lint --strict "$chart" "${@:2}"
    helm template test "$chart" "${@:2}" >"$work/rendered.yaml"
    # Pod Security only warns about a StatefulSet's template.
    check "the API server accepts $1" \
        kubectl create --dry-run=server --validate=strict --warnings-as-errors --filename "$work/rendered.yaml"
}

check_refused() { # part of the message, Helm's options…
    local output
    ! output=$(helm template test "$chart" "${@:2}" 2>&1) || die "the chart accepts ${*:2}"
    check "refused: $1" grep --fixed-strings "$1" <<<"$output"
}

rendered() { helm template test "$@" | kubectl create --dry-run=server --validate=strict --warnings-as-errors --filename - --output json; } # chart, Helm's options…

test_subchart() {
    local parent=$work/umbrella objects
    cp -r umbrella "$parent"
    install -D "$chart" "$parent/charts/wolfscale.tgz"
    objects=$(rendered "$parent" --namespace other | jq --slurp '[.[] | .items[]? // .]')
    of_objects() { jq --compact-output "$1" <<<"$objects"; } # filter
    check_equal "namespace, common label and annotation of all objects" '[["test","shop","shop"]]' \
        "$(of_objects 'map(.metadata | [.namespace, .labels.team, .annotations["example.com/owner"]]) | unique')"
    check_equal "all selectors" '[{"app.kubernetes.io/instance":"test-db","app.kubernetes.io/name":"wolfscale"}]' \
        "$(of_objects '[.. | (.selector?, .labelSelector?) // empty | .matchLabels // . | del(.["app.kubernetes.io/component"])] | unique')"
    objects=$(of_objects '.[] | select(.kind == "StatefulSet").spec')
    check_equal "the label on pods and volumes" '["shop",null]' "$(of_objects '[(.template, .volumeClaimTemplates[]).metadata.labels.team]')"
    check_equal "account, pull secrets and image" '["database","registry","mirror","registry.example.com/wolfscale@sha256:01"]' \
        "$(of_objects '.template.spec | [.serviceAccountName, .imagePullSecrets[].name, .containers[].image[:40]]')"
    check "a repository keeps its own registry" grep 'image: "localhost:5000/wolfscale@' \
        <<<"$(helm template test "$parent" --set wolfscale.image.repository=localhost:5000/wolfscale)"
    check_equal "a disabled subchart" "" "$(helm template test "$parent" --set wolfscale.enabled=false)"
}

test_values() {
    check_accepted "the defaults"
    check_accepted "all options" --values options.yaml
    check_accepted "a bridge" "${bridge[@]}"
    check_accepted "a witness" --values witness.yaml
    check_accepted "standalone proxies with options" "${proxies[@]}" --set settings.api.tls=true,serviceAccount.create=false \
        --set standaloneProxy.settings.api.tls_ca=/ca.pem,standaloneProxy.antiAffinity=preferred,standaloneProxy.service.type=NodePort
    check_accepted "the witness of sites with standalone proxies" --values witness.yaml --values proxies.yaml
    check_equal "proxies at a witness" 0 "$(grep --count standalone "$work/rendered.yaml")"

    check_refused "'replicaCount' not allowed" --set replicaCount=3
    check_refused "at '/mode'" --set mode=galera
    check_refused "at '/terminationGracePeriodSeconds'" --set terminationGracePeriodSeconds=5
    check_refused "at '/bridge/sites/0/address'" "${bridge[@]}" --set 'bridge.sites[0].address=without-port'
    check_refused "at '/image/digest'" --set image.digest=latest
    check_refused "needs image.tag or image.digest" --set image.tag=
    check_refused "cannot name a StatefulSet" --set fullnameOverride=1st
    check_refused "replicas must be odd" --set replicas=4
    check_refused "settings.node.data_dir is set by the chart" --set settings.node.data_dir=/data
    check_refused "would apply to every member" --set settings.node.role=learner
    check_refused "readable in a ConfigMap" --set settings.database.password=secret
    check_refused "backups have one destination" --set backup.s3=s3://bucket,backup.existingClaim=backups
    check_refused "no effect without a bucket" --set backup.s3Secret=bucket
    check_refused "a folder inside each pod" --set settings.backup.destination=/tmp
    check_refused "no effect on a cluster" "${bridge[@]}" --set mode=cluster
    check_refused "bridge.sites is empty" --set mode=bridge
    check_refused "a name and an address of its own" "${bridge[@]}" --set 'bridge.sites[1].name=frankfurt'
    check_refused "this release runs: frankfurt, paris" "${bridge[@]}" --set bridge.site=rome
    check_refused "needs settings.cluster.name" "${bridge[@]}" --set settings.cluster.name=
    check_refused "a bridge needs existingSecret" "${bridge[@]}" --set existingSecret=
    check_refused "bridge.galeraNodes is empty" --values bridge.yaml --set bridge.site=paris
    check_refused "a witness has no database" --values witness.yaml --set 'bridge.galeraNodes[0].host=galera'
    check_refused "set bridge.prepare.accountHost" "${bridge[@]}" --set bridge.prepare.accountHost=
    check_refused "standaloneProxy is for a bridge" --set standaloneProxy.enabled=true
    check_refused "set bridge.exposeAPI=true" "${proxies[@]}" --set bridge.exposeAPI=false
    check_refused "need the agents' CA" "${proxies[@]}" --set settings.api.tls=true
    check_refused "standaloneProxy.settings.proxy.bind_address is set" "${proxies[@]}" --set standaloneProxy.settings.proxy.bind_address=:1
}

# The chart rewrites the rules for its job, so some of their own tests run again with that job.
test_alert_rules() {
    kubectl get prometheusrule db --output json | jq .spec >"$work/alerts.yml"
    sed 's#job="wolfscale"#job="test/db"#g' "$root/dashboards/alerts.bridge.test.yml" >"$work/alerts.test.yml"
    check "the alert rules pass their tests" "$root/.build/prometheus/usr/bin/promtool" test rules "$work/alerts.test.yml"
    check_equal "series in the rules without the job" 0 \
        "$(jq '[.groups[].rules[].expr | scan("wolfscale_\\w++(?!{job=.test/db)")] | length' "$work/alerts.yml")"
}

# A cluster

secret() { field "secret/$1" ".data.$2" | base64 --decode; } # name, key
sql() { in_pod "$1" mariadb --host 127.0.0.1 --port 8007 --user shop "--password=$password" -sN shop -e "$2"; } # pod, statements
api() { # pod, path, curl's options…
    curl --silent --show-error --max-time 10 --header "Authorization: Bearer $monitor_token" "${@:3}" "http://$(pod_address "$1"):8080$2"
}
deleted_pods() { kubectl get pods --selector app.kubernetes.io/instance=db --output json | jq -r '.items[].metadata | select(.deletionTimestamp).name'; }
evict() { # pod
    jq -n --arg name "$1" '{apiVersion: "policy/v1", kind: "Eviction", metadata: {$name}}' |
        kubectl create --raw "/api/v1/namespaces/test/pods/$1/eviction" --filename -
}

test_first_start() {
    local pod
    start_pod db-0
    eventually "db-0 is live while it waits for its peers" 60 probe db-0 startup
    check_equal "readiness of db-0 alone" 503 "$(api db-0 /health/ready --output /dev/null --write-out '%{http_code}')"
    start_pod db-1
    start_pod db-2
    for pod in db-0 db-1 db-2; do await_ready $pod; done
    check "db-1 is live" probe db-1 liveness
    check "a follower's proxy takes a row" sql db-1 "CREATE TABLE t (id SERIAL PRIMARY KEY); INSERT INTO t VALUES ()"
    eventually "another pod has it" 30 prints 1 sql db-2 "SELECT COUNT(*) FROM t"
    check_equal "the buffer pool in MiB" 256 "$(sql db-0 "SELECT @@innodb_buffer_pool_size DIV 1048576")"
    check "the ServiceMonitor's token reads metrics" api db-0 /metrics --fail
    check_equal "a query with that token" 403 "$(api db-0 /query --json '{"sql": "SELECT 1"}' --output /dev/null --write-out '%{http_code}')"
    eventually "the shared volume takes a backup" 60 in_pod db-0 wolfscale backup now
}

test_rolling_update() {
    local pod other
    eventually "the disruption budget allows one eviction" 60 prints 1 field pdb/db .status.disruptionsAllowed
    deploy db "${cluster[@]}" --set 'settings.database.server_options={max_connections=321}'
    for pod in db-2 db-1 db-0; do
        other=db-$(((${pod#db-} + 1) % 3))
        eventually "Kubernetes stops $pod, and no other pod" 60 prints $pod deleted_pods
        stop_pod $pod
        check "$other takes a row meanwhile" sql $other "INSERT INTO t VALUES ()"
        if [ $pod = db-0 ]; then
            check "no other pod may be evicted meanwhile" grep "disruption budget" <<<"$(evict db-1 2>&1)"
            # db-0 is the pod that may create a cluster. Without its volume, it must join instead.
            rm -r "$work/volumes/claim/data-db-0"
        fi
        start_pod $pod
        await_ready $pod
    done
    # Whichever pod led when the update began, it was stopped while it led.
    check "the leader handed over after SIGTERM, and before it stopped" \
        grep "handing over to" < <(sed --separate --quiet '/ stopping$/,/ stopped$/p' "$work"/db-?.log)
    check_equal "the new setting" 321 "$(sql db-0 "SELECT @@max_connections")"
    eventually "the new volume of db-0 has all rows" 60 prints 4 in_pod db-0 wolfscale sql --local -- -sN -e "SELECT COUNT(*) FROM shop.t"
}

test_scaling_and_uninstalling() {
    local template
    template=$(field statefulset/db .spec.template)
    deploy db --reuse-values --set replicas=5
    check "scaling restarts no pod" test "$template" = "$(field statefulset/db .spec.template)"
    quietly podman pod rm --force --time 0 db-0 db-1 db-2
    quietly helm uninstall db
    check "the volumes outlive the release" kubectl get persistentvolumeclaim data-db-{0,1,2}
    deploy db "${cluster[@]}"
    check "the secrets outlive two upgrades and a new installation" test "$secrets" = "$(field secret/db .data)"
}

test_regenerated_secret() {
    quietly kubectl delete secret db
    check "the chart makes no new Secret for old volumes" grep "the volume data-db-0 exists" <<<"$(deploy db "${cluster[@]}" 2>&1)"
}

# A bridge

galera() { podman exec "galera-$1" mariadb --socket /tmp/mysql.sock -sN -e "$2"; } # site, statements

# A Galera cluster of one node, with a binary log but none of the bridge's other settings.
start_galera() { # site
    quietly podman run --detach --name "galera-$1" --network pods "$base_image" mariadbd --user=mysql \
        --socket=/tmp/mysql.sock --pid-file=/tmp/mysql.pid \
        --bind-address=0.0.0.0 --skip-name-resolve --log-bin=binlog --log-slave-updates --binlog-format=ROW --wsrep-on \
        --wsrep-provider=/usr/lib/galera/libgalera_smm.so --wsrep-cluster-address=gcomm:// --wsrep-provider-options=gcache.size=16M
}

start_site() { # site
    eventually "Galera runs in $1" 120 galera "$1" \
        "SET wsrep_on = OFF, sql_log_bin = 0; GRANT ALL ON *.* TO root@'%' IDENTIFIED BY 'root' WITH GRANT OPTION"
    deploy "$1" --values bridge.yaml --values proxies.yaml --set "bridge.site=$1,bridge.galeraNodes[0].host=galera-$1"
    start_agent "$1"
}

start_agent() { start_pod "$1-0" "$1.bridge.test" "$1"-{relay,api}.test.svc.cluster.local; } # site

pods_of() { # Service
    kubectl get pods --output 'jsonpath={.items[*].metadata.name}' \
        --selector "$(field "service/$1" .spec.selector | jq -r 'to_entries | map("\(.key)=\(.value)") | join(",")')"
}

through() { # pod of a proxy, statements
    podman exec galera-paris mariadb --host "$(pod_address "$1")" --port 8007 --user shop --password=shop -sN shop -e "$2"
}

test_bridge() {
    start_galera frankfurt
    start_galera paris
    quietly kubectl create secret generic galera-root --from-literal password=root
    quietly kubectl create secret generic bridge --from-literal "cluster-secret=$(openssl rand -hex 32)" --from-literal password=agent \
        --from-literal "monitor-token=$(openssl rand -hex 16)" --from-literal proxy-password=router
    start_site frankfurt
    start_site paris
    await_ready frankfurt-0
    await_ready paris-0
    check_equal "the host of the agent's account" 10.244.% "$(galera paris "SELECT Host FROM mysql.user WHERE User = 'wolfscale'")"
    eventually "the primary site takes a row" 60 galera frankfurt \
        "CREATE DATABASE IF NOT EXISTS shop; CREATE OR REPLACE TABLE shop.t (id INT PRIMARY KEY); INSERT INTO shop.t VALUES (1)"
    eventually "the other site has it" 120 prints 1 galera paris "SELECT COUNT(*) FROM shop.t"

    quietly kubectl delete secret galera-root
    quietly kubectl delete pod paris-0 --wait=false
    stop_pod paris-0
    galera frankfurt "INSERT INTO shop.t VALUES (2)"
    start_agent paris
    eventually "a new pod continues, without the administrator's password" 120 prints 2 galera paris "SELECT COUNT(*) FROM shop.t"
}

# Runs one of the two proxies of each site.
test_standalone_proxies() {
    local near far
    check_equal "the pods behind the agent's Service" frankfurt-0 "$(pods_of frankfurt-proxy)"
    check_equal "the ports for other sites" "7654 8080" "$(field service/frankfurt-wan '.spec.ports[*].port')"
    eventually "the proxies' budget counts both of them" 60 prints 2 field pdb/frankfurt-standalone .status.expectedPods
    galera frankfurt "CREATE USER router IDENTIFIED BY 'router'; GRANT SELECT ON mysql.global_priv TO router;
        CREATE USER shop IDENTIFIED BY 'shop'; GRANT ALL ON shop.* TO shop"
    read -r near _ <<<"$(pods_of frankfurt-standalone)"
    read -r far _ <<<"$(pods_of paris-standalone)"
    start_pod "$near"
    start_pod "$far"
    await_ready "$near"
    await_ready "$far"
    check "a proxy is live" probe "$near" liveness
    check_equal "a proxy's secrets" "monitor-token proxy-password" "$(in_pod "$near" ls /run/secrets/wolfscale | xargs)"
    check "a proxy has settings.proxy" in_pod "$near" grep "max_connections = 123" /etc/wolfscale/wolfscale.toml
    eventually "the standby site's proxy takes a row" 60 through "$far" "INSERT INTO t VALUES (3)"

    quietly kubectl delete pod frankfurt-0 --wait=false
    stop_pod frankfurt-0
    check "without the primary site's agent, its proxy takes a row" through "$near" "INSERT INTO t VALUES (4)"
    check "and so does the standby site's" through "$far" "INSERT INTO t VALUES (5)"
    check "the proxy stays ready" probe "$near" readiness
    start_agent frankfurt
    eventually "the new agent ships those rows" 120 prints 5 galera paris "SELECT COUNT(*) FROM shop.t"
}

say "Kubernetes"
quietly helm package "$root/deploy/helm/wolfscale" --destination "$work"
mv "$work"/wolfscale-*.tgz "$chart"
start_control_plane
quietly kubectl create --filename monitoring-crds.yaml
quietly kubectl wait --for condition=established --filename monitoring-crds.yaml
quietly kubectl create namespace test
quietly kubectl label namespace test pod-security.kubernetes.io/{enforce,warn}=restricted

# Both halves mostly wait, so they run side by side.
{ test_values; test_subchart; test_bridge; test_standalone_proxies; } &>"$work/bridge.out" &
bridge_test=$!

say "a cluster"
deploy db "${cluster[@]}"
secrets=$(field secret/db .data)
password=$(secret db password)
monitor_token=$(secret db monitor-token)
test_first_start
test_rolling_update
test_alert_rules
test_scaling_and_uninstalling
test_regenerated_secret

say "other values, and a bridge"
wait $bridge_test || { cat "$work/bridge.out"; exit 1; }
cat "$work/bridge.out"
say "passed in $SECONDS s"
