# The optional values that the other files leave out.
replicas: 5
fullnameOverride: options
existingSecret: secret
encryptionSecret: keys
imagePullSecrets: [{name: registry}]
settings:
  wal: {max_size_mb: 1000000}
  database: {server_options: [max_connections=500]}
  api: {tls: true}
backup:
  s3: s3://bucket/shop?region=eu-central-1
  s3Secret: bucket
monitoring:
  serviceMonitor: {enabled: true, endpoint: {interval: 15s}}
  labels: {release: prometheus}
services:
  proxy:
    type: NodePort
    nodePort: 30306
    labels: {exposed: "true"}
    annotations: {example.com/internal: "true"}
    spec: {externalTrafficPolicy: Local}
persistence: {storageClass: fast, labels: {team: shop}, annotations: {example.com/snapshots: never}}
antiAffinity: preferred
updateStrategy: {type: OnDelete, rollingUpdate: null}
maintenance: true
serviceAccount:
  annotations: {example.com/role: backups}
podAnnotations: {example.com/team: shop}
podLabels: {team: shop}
priorityClassName: system-cluster-critical
schedulerName: databases
nodeSelector: {disk: ssd}
nodeAffinity:
  preferredDuringSchedulingIgnoredDuringExecution:
    - {weight: 1, preference: {matchExpressions: [{key: database, operator: Exists}]}}
tolerations: [{key: database, operator: Exists}]
topologySpreadConstraints:
  - {maxSkew: 1, topologyKey: rack, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {team: shop}}}
extraEnv: [{name: TZ, value: Europe/Paris}]
extraVolumes: [{name: certificate, secret: {secretName: certificate}}]
extraVolumeMounts: [{name: certificate, mountPath: /run/secrets/certificate}]
