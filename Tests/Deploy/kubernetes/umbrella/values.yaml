# What a platform team passes to every subchart. Two labels try to replace those of the selectors.
global:
  imageRegistry: registry.example.com
  imagePullSecrets: [registry]
wolfscale:
  enabled: true
  nameOverride: db
  namespaceOverride: test
  image:
    digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
  imagePullSecrets: [{name: registry}, {name: mirror}]
  commonLabels: {team: shop, app.kubernetes.io/name: shop, app.kubernetes.io/instance: shop}
  commonAnnotations: {example.com/owner: shop}
  serviceAccount: {name: database}
  monitoring:
    serviceMonitor: {enabled: true}
    prometheusRule: {enabled: true}
