# The manual for this chart is docs/deploy/kubernetes.md.

# cluster: MariaDB servers with automatic failover, one in each pod.
# bridge: one site's agent of a bridge between Galera clusters, or the bridge's witness.
mode: cluster

# The number of members of a cluster: 1, 3, 5 or 7. A bridge always has one pod.
replicas: 3

# The name of the StatefulSet and the prefix of all other names. Default: the release's name,
# followed by nameOverride if that is set. Do not change them later: the volumes belong to the name.
fullnameOverride: ""
nameOverride: ""
# Default: the release's namespace.
namespaceOverride: ""
# Added to every object, and the labels also to the pods. Neither reaches a selector or a volume.
commonLabels: {}
commonAnnotations: {}
# As a subchart, this chart also accepts `enabled`, for the parent chart's `condition`, and reads
# global.imageRegistry and global.imagePullSecrets.

# The DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local

# Build the image with scripts/image.sh, and push it to your registry.
image:
  # Put before a repository that names no registry. global.imageRegistry takes precedence.
  registry: ""
  repository: wolfscale
  tag: latest
  # sha256:…, which is used instead of the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# A Secret with these keys. For a cluster, the chart generates one if you name none. Name your
# own if you deploy with `helm template` or Argo CD, which would generate new values each time.
#   cluster-secret   at least 32 characters, from which the members derive their certificates
#   password         the password of settings.database.user; a witness needs none
#   monitor-token    with monitoring.serviceMonitor or standaloneProxy: reads status and metrics
#   proxy-password   with standaloneProxy: the password of standaloneProxy.user
existingSecret: ""

# A Secret whose key `keys` encrypts the log and the backups (node.encryption_key_file).
encryptionSecret: ""

# The agent's settings, by section, as in wolfscale.toml. A change restarts the pods one by one.
# They end up in a ConfigMap, so they must hold no secrets.
settings:
  database:
    # In a cluster, the application's account. On a bridge, the agent's account on the Galera nodes.
    user: wolfscale
    # database: shop
    # server_options: [max_connections=500]
  api:
    # Sidecars and port forwarding connect from loopback. `kubectl exec` needs no token.
    loopback_role: none
  proxy:
    tunnel: true

bridge:
  # All agents of the bridge, in the same order at every site. The site with data becomes the primary.
  # The address is where the other sites reach that agent.
  sites: []
  # - {name: frankfurt, address: "bridge-a.example.com:7654"}
  # - {name: paris, address: "bridge-b.example.com:7654"}
  # - {name: zurich, address: "witness.example.com:7654", witness: true}

  # The name of the site that this release runs.
  site: ""
  # Some or all Galera nodes of this site. Each host must lead to one node, not to a load balancer.
  galeraNodes: []
  # - {host: galera-0.galera, port: 3306, weight: 100}

  # Where the Galera nodes reach the relay, as host:port. Default: the Service NAME-relay.
  relayAddress: ""

  # true: the Service NAME-wan also serves the HTTP API on port 8080, for other sites' standalone proxies.
  exposeAPI: false

  # With adminSecret, the pod runs `wolfscale bridge prepare` before its first start.
  prepare:
    adminUser: root
    # A Secret with that account's password, and the key in it.
    adminSecret: ""
    adminSecretKey: password
    # The host of the agent's account: all addresses at which the nodes may see the pod, as "10.%".
    accountHost: ""

# Bridge only: proxies in pods of their own, which keep serving applications while the agent restarts.
# Enable them at all sites, with the same monitor-token and proxy-password. A witness runs none.
standaloneProxy:
  enabled: false
  replicas: 2
  # An account with SELECT on mysql.global_priv. Create it at the primary site.
  user: router
  # The agents' HTTP APIs, this site's first. Default: port 8080 of the hosts in bridge.sites.
  members: []
  # The sections proxy, api and log of the proxies' settings. settings.proxy and settings.log apply too.
  settings: {}
  # The Service NAME-standalone. It takes the same keys as those in `services`.
  service: {type: ClusterIP, port: 3306}
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}
  # Lets a drain evict one proxy at a time.
  podDisruptionBudget: true
  topologySpreadConstraints: []
  # The proxies use the top-level values of these keys, unless you set them here: antiAffinity,
  # podAnnotations, podLabels, priorityClassName, nodeSelector, nodeAffinity, tolerations, extraEnv,
  # extraVolumes and extraVolumeMounts.

# Backups are off without a destination. The schedule and the rest are in settings.backup.
backup:
  # s3://BUCKET/PREFIX?region=REGION
  s3: ""
  # A Secret whose key `credentials` is an AWS credentials file. Not needed with a pod's own role.
  s3Secret: ""
  # Instead of a bucket: a PersistentVolumeClaim that all pods can write (ReadWriteMany).
  existingClaim: ""

# Both need the Prometheus Operator.
monitoring:
  serviceMonitor:
    enabled: false
    # More fields of the endpoint, such as interval or tlsConfig.
    endpoint: {}
  prometheusRule:
    enabled: false
  # The label `job` of the metrics. Default: NAMESPACE/NAME; for a bridge, settings.cluster.name.
  job: ""
  # Labels by which your Prometheus selects these objects.
  labels: {}

# Each may also have `nodePort`, `labels`, `annotations`, and `spec` with more fields of the Service.
services:
  proxy: {type: ClusterIP, port: 3306}
  api: {type: ClusterIP, port: 8080}
  # Bridge only: for the other sites, and for this site's Galera nodes.
  wan: {type: LoadBalancer, port: 7654}
  relay: {type: ClusterIP, port: 7656}

# Each pod's volume, for the database and the log. The log takes up to settings.wal.max_size_mb.
persistence:
  size: 50Gi
  storageClass: ""
  # For the claims. Kubernetes does not let them change after the installation.
  labels: {}
  annotations: {}

# InnoDB's buffer pool gets half of the memory limit (settings.database.buffer_pool_percent).
resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 2Gi}

# required: each member has a node of its own. preferred: members may share one, as on a laptop.
antiAffinity: required
# Lets a drain evict one member at a time, and none while another is not ready.
podDisruptionBudget: true
updateStrategy:
  type: RollingUpdate
  # Without a partition, Kubernetes recreates deleted pods from the old template during an update.
  rollingUpdate: {partition: 0}

# The time for the handover and for MariaDB's shutdown. A pod that stops sooner does not wait.
terminationGracePeriodSeconds: 900

# Liveness stays true during a repair or a rebuild, so that neither causes a restart.
startupProbe: {periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 720}
livenessProbe: {periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
readinessProbe: {periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 3}

# true: the pods start without the agent, for commands such as `wolfscale restore`.
maintenance: false

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  # Otherwise every start would make the private keys on the volume readable by the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

serviceAccount:
  # false: use the existing account `name`, or else the namespace's default account.
  create: true
  name: ""
  annotations: {}
podAnnotations: {}
podLabels: {}
priorityClassName: ""
runtimeClassName: ""
schedulerName: ""
nodeSelector: {}
nodeAffinity: {}
tolerations: []
topologySpreadConstraints: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
