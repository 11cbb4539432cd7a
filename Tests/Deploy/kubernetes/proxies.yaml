# Adds standalone proxies to bridge.yaml or witness.yaml.
bridge:
  exposeAPI: true
standaloneProxy:
  enabled: true
settings:
  proxy: {max_connections: 123}
