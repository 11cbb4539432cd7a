# A real Kubernetes control plane, and functions that do a node's work for it with podman.
# There is no kubelet, scheduler, kube-proxy or cluster DNS.
# shellcheck shell=bash
: "${root:?}" "${work:?}"

pod_network=10.244.0.0/24
export KUBECONFIG=$work/kubeconfig KUBECACHEDIR=$work/kubectl HELM_{CACHE,CONFIG,DATA}_HOME="$work/helm"

start_control_plane() {
    local folder=$work/kubernetes token
    mkdir "$folder"
    token=$(openssl rand -hex 16)
    echo "$token,admin,admin,system:masters" >"$folder/tokens.csv"
    openssl ecparam -name prime256v1 -genkey -noout -out "$folder/accounts.key"
    etcd --data-dir "$folder/etcd" &>"$folder/etcd.log" &
    kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir "$folder" --token-auth-file "$folder/tokens.csv" \
        --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --endpoint-reconciler-type none \
        --service-cluster-ip-range 10.96.0.0/24 --service-account-issuer test --watch-cache=false \
        --service-account-key-file "$folder/accounts.key" --service-account-signing-key-file "$folder/accounts.key" \
        &>"$folder/apiserver.log" &
    cat >"$KUBECONFIG" <<TEXT
clusters: [{name: test, cluster: {server: "https://127.0.0.1:6443", certificate-authority: $folder/apiserver.crt}}]
users: [{name: test, user: {token: "$token"}}]
contexts: [{name: test, context: {cluster: test, user: test, namespace: test}}]
current-context: test
TEXT
    chmod 600 "$KUBECONFIG"
    eventually "the API server is ready" 180 kubectl get --raw /readyz
    kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
        --controllers statefulset,deployment,replicaset,disruption,garbagecollector,pvc-protection &>"$folder/controllers.log" &
    quietly podman network create --subnet $pod_network pods
}

on_failure() {
    kubectl --request-timeout 10s get statefulsets,pods,persistentvolumeclaims,events
    tail -n 3 "$work"/kubernetes/*.log | cut -c1-400
}

field() { kubectl get "$1" --output "jsonpath={$2}"; } # object, path

# Makes a folder for each volume of a pod, with the owners and modes that a kubelet would give it.
# podman ignores fsGroup and defaultMode, and 4.3 crashes on a Secret's volume. Prints the pod with those folders.
mount_volumes() { # the pod as JSON
    local pod=$1 group volume kind source mode keys folder key content
    group=$(jq .spec.securityContext.fsGroup <<<"$pod")
    while read -r volume kind source mode keys; do
        folder=$work/volumes/$kind/$source${mode:+/$(jq -r .metadata.uid <<<"$pod")}
        install --directory --group "$group" --mode 2775 "$folder"
        pod=$(jq --arg name "$volume" --arg path "$folder" '(.spec.volumes[] | select(.name == $name)) = {$name, hostPath: {$path}}' <<<"$pod")
        [ -n "$mode" ] || continue
        kubectl get "$kind/$source" --ignore-not-found --output json |
            jq -r '.kind as $kind | .data | to_entries[] | "\(.key) \(if $kind == "Secret" then .value else .value | @base64 end)"' |
            while read -r key content; do
                [[ -z $keys || ,$keys, == *,$key,* ]] || continue
                base64 --decode <<<"$content" | install --group "$group" --mode "$(printf %o "$mode")" /dev/stdin "$folder/$key"
            done
    done < <(jq -r '.metadata.uid as $uid | .spec.volumes[] | .name + " " + (
        (.emptyDir // empty | "empty \($uid)"),
        (.persistentVolumeClaim // empty | "claim \(.claimName)"),
        (.configMap // empty | "configmap \(.name) \(.defaultMode)"),
        (.secret // empty | "secret \(.secretName) \(.defaultMode) \([.items[]?.key] | join(","))"))' <<<"$pod")
    echo "$pod"
}

# Runs a pod that a controller has made, under its DNS name.
start_pod() { # pod, more DNS names…
    local name=$1 pod names
    eventually "Kubernetes creates $name" 60 kubectl get pod "$name" >/dev/null
    # A pod that has a node is deleted only when the node reports that it has stopped.
    jq -n --arg name "$name" '{apiVersion: "v1", kind: "Binding", metadata: {$name}, target: {name: "podman"}}' |
        quietly kubectl create --filename -
    pod=$(kubectl get pod "$name" --output json)
    names=("$(jq -r '[.metadata.name, .spec.subdomain // empty, .metadata.namespace, "svc.cluster.local"] | join(".")' <<<"$pod")" "${@:2}")
    # podman would publish the ports, and only one pod can have them. A crash must not be hidden by a restart.
    mount_volumes "$pod" | jq 'del(.spec.containers[].ports) | .spec.restartPolicy = "Never"' >"$work/$name.json"
    quietly podman kube play --network "pods:$(printf 'alias=%s\n' "${names[@]}" | paste -sd,)" "$work/$name.json"
}

# Stops a pod that Kubernetes is deleting: its preStop hook, then SIGTERM, then SIGKILL after its grace period.
stop_pod() { # pod
    local hook
    mapfile -t hook < <(kubectl get pod "$1" --output json | jq -r '.spec.containers[0].lifecycle.preStop.exec.command[]?')
    [ ${#hook[@]} = 0 ] || in_pod "$1" "${hook[@]}"
    quietly podman stop --time "$(field "pod/$1" .metadata.deletionGracePeriodSeconds)" "$1-wolfscale"
    check_equal "exit code of $1" 0 "$(podman inspect --format '{{.State.ExitCode}}' "$1-wolfscale")"
    podman logs "$1-wolfscale" &>"$work/$1.log"
    quietly podman pod rm --force "$1"
    quietly kubectl delete pod "$1" --grace-period 0 --force
}

in_pod() { podman exec "$1-wolfscale" "${@:2}"; } # pod, command…
pod_address() { podman inspect --format '{{.NetworkSettings.Networks.pods.IPAddress}}' "$1-wolfscale"; }

# Sends the request of one of the pod's probes, from outside the pod.
probe() { # pod, startup|liveness|readiness
    curl --silent --show-error --fail-with-body --max-time 5 "$(kubectl get pod "$1" --output json |
        jq -r --arg probe "$2Probe" --arg host "$(pod_address "$1")" '.spec.containers[0] | .[$probe].httpGet as $get |
            "\($get.scheme)://\($host):\(.ports[] | select(.name == $get.port).containerPort)\($get.path)"')"
}

# Waits for the pod's readiness probe, and reports the result to Kubernetes.
await_ready() { # pod
    eventually "$1 is ready" 180 probe "$1" readiness
    quietly kubectl patch pod "$1" --subresource status --type merge \
        --patch '{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}'
}
