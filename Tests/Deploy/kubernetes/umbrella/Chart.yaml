# A parent chart. The test copies it, and puts the packaged chart into its folder `charts`.
apiVersion: v2
name: umbrella
version: 1.0.0
dependencies:
  - {name: wolfscale, version: "*", condition: wolfscale.enabled}
