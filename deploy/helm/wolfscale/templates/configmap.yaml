{{- include "wolfscale.validate" . -}}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "wolfscale.metadata" (dict "root" $) | nindent 2 }}
data:
  wolfscale.toml: |
    {{- include "wolfscale.settings" . | fromYaml | include "wolfscale.toml" | trim | nindent 4 }}
