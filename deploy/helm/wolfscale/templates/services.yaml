{{- $ports := include "wolfscale.ports" . | fromYaml -}}
# Gives each pod a DNS name. Members need each other to become ready, so it lists all of them.
apiVersion: v1
kind: Service
metadata: {{- include "wolfscale.metadata" (dict "root" $ "suffix" "peers" "component" "peers") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "wolfscale.selector" . | nindent 4 }}
  ports:
    - {name: peer, port: {{ $ports.peer }}, targetPort: peer}
    - {name: api, port: {{ $ports.api }}, targetPort: api}

{{- /* The other Services, each with the name of the pod's port behind it. */}}
{{- $targets := dict "proxy" "proxy" "api" "api" "relay" "relay" }}
{{- if eq .Values.mode "bridge" }}{{ $_ := set $targets "wan" "peer" }}{{ end }}
{{- range $component, $target := $targets }}
{{- if hasKey $ports $target }}
{{- $service := get $.Values.services $component }}
---
apiVersion: v1
kind: Service
metadata: {{- include "wolfscale.metadata" (dict "root" $ "suffix" $component "component" $component "labels" $service.labels "annotations" $service.annotations) | nindent 2 }}
spec:
  type: {{ $service.type }}
  {{- if eq $.Values.mode "bridge" }}
  # There is no other pod to use instead, and an agent without Galera nodes still links and proxies.
  publishNotReadyAddresses: true
  {{- end }}
  {{- with $service.spec }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  selector: {{- include "wolfscale.selector" $ | nindent 4 }}
  ports:
    - name: {{ $component }}
      port: {{ $service.port }}
      targetPort: {{ $target }}
      {{- with $service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
    {{- if and (eq $component "wan") $.Values.bridge.exposeAPI }}
    # The agent advertises its API at the site's host, with the port on which it listens.
    - {name: api, port: {{ $ports.api }}, targetPort: api}
    {{- end }}
{{- end }}
{{- end }}
