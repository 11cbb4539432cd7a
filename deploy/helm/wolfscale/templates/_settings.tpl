{{/* The settings that follow from other values. `settings` may not name them. */}}
{{- define "wolfscale.fixedSettings" -}}
{{- $name := include "wolfscale.name" . }}
{{- $kind := include "wolfscale.kind" . }}
{{- $ports := include "wolfscale.ports" . | fromYaml }}
{{- $site := include "wolfscale.site" . | fromYaml }}
node.data_dir: /var/lib/wolfscale/data
node.bind_address: 0.0.0.0:{{ $ports.peer }}
cluster.auto_bootstrap: true
cluster.secret_file: /run/secrets/wolfscale/cluster-secret
api.enabled: true
api.bind_address: 0.0.0.0:{{ $ports.api }}
proxy.enabled: {{ hasKey $ports "proxy" }}
{{- if ne $kind "witness" }}
proxy.bind_address: 0.0.0.0:{{ $ports.proxy }}
database.password_file: /run/secrets/wolfscale/password
{{- end }}
{{- if or .Values.monitoring.serviceMonitor.enabled (include "wolfscale.proxy.enabled" .) }}
api.monitor_token_file: /run/secrets/wolfscale/monitor-token
{{- end }}
{{- if .Values.encryptionSecret }}
node.encryption_key_file: /run/secrets/encryption/keys
{{- end }}
{{- if .Values.backup.s3 }}
backup.destination: {{ .Values.backup.s3 | quote }}
{{- else if .Values.backup.existingClaim }}
backup.destination: /backup
{{- end }}

{{- if eq $kind "cluster" }}
replication.mode: quorum
cluster.peers:
  {{- range until (int .Values.replicas) }}
  - {{ $name }}-{{ . }}.{{ $name }}-peers.{{ include "wolfscale.domain" $ }}:{{ $ports.peer }}
  {{- end }}
{{- else }}
replication.mode: async
cluster.peers:
  {{- range .Values.bridge.sites }}
  - {{ .address | quote }}
  {{- end }}
node.id: {{ $site.name | quote }}
node.site: {{ $site.name | quote }}
node.advertise_address: {{ $site.address | quote }}
node.role: {{ if $site.witness }}witness{{ else }}voter{{ end }}
{{- end }}

{{- if eq $kind "bridge" }}
{{- $service := printf "%s-relay.%s:%v" $name (include "wolfscale.domain" .) .Values.services.relay.port }}
galera.endpoint: {{ toJson .Values.bridge.galeraNodes }}
relay.bind_address: 0.0.0.0:{{ $ports.relay }}
relay.advertise_address: {{ .Values.bridge.relayAddress | default $service | quote }}
{{- end }}
{{- end }}

{{/* The settings that `settings` may override. */}}
{{- define "wolfscale.defaultSettings" -}}
{{- if eq .Values.mode "cluster" }}
cluster.name: {{ include "wolfscale.name" . | quote }}
database.buffer_pool_percent: 50
{{- else }}
cluster.election_timeout_ms: 5000
{{- end }}
{{- end }}

{{/* All settings, as a map from SECTION.KEY to the value. */}}
{{- define "wolfscale.settings" -}}
{{- $fixed := include "wolfscale.fixedSettings" . | fromYaml }}
{{- $all := include "wolfscale.defaultSettings" . | fromYaml }}
{{- range $section, $settings := .Values.settings }}
  {{- range $key, $value := $settings }}
    {{- $setting := printf "%s.%s" $section $key }}
    {{- if hasKey $fixed $setting }}
      {{- fail (printf "settings.%s is set by the chart, to %s; remove it" $setting (get $fixed $setting | toJson)) }}
    {{- end }}
    {{- $_ := set $all $setting $value }}
  {{- end }}
{{- end }}
{{- mergeOverwrite $all $fixed | toYaml }}
{{- end }}

{{/* Writes a map of settings as TOML. `toToml` would write 3306 as 3306.0, which the agent refuses. */}}
{{- define "wolfscale.toml" -}}
{{- $current := "" }}
{{- range $setting, $value := omit . "galera.endpoint" }}
{{- $section := splitList "." $setting | first }}
{{- if ne $section $current }}
{{- $current = $section }}

[{{ $section }}]
{{- end }}
{{ splitList "." $setting | last }} = {{ toJson $value }}
{{- end }}
{{- range get . "galera.endpoint" | default list }}

[[galera.endpoint]]
{{- range $key, $value := . }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}
