{{- define "wolfscale.name" -}}
{{ .Values.fullnameOverride | default (list .Release.Name .Values.nameOverride | compact | join "-") }}
{{- end }}

{{- define "wolfscale.namespace" -}}
{{ .Values.namespaceOverride | default .Release.Namespace }}
{{- end }}

{{/* These labels are part of immutable fields, so they must never change. */}}
{{- define "wolfscale.selector" -}}
app.kubernetes.io/name: wolfscale
app.kubernetes.io/instance: {{ include "wolfscale.name" . | quote }}
{{- end }}

{{/* The metadata of an object. Takes a dict with `root`, and optionally the `suffix` of the name, a
`component`, and the object's own `labels` and `annotations`. No value replaces a selector's label. */}}
{{- define "wolfscale.metadata" -}}
{{- $root := .root }}
{{- $chart := printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" }}
{{- $own := dict "app.kubernetes.io/managed-by" $root.Release.Service "helm.sh/chart" $chart }}
{{- with .component }}{{ $_ := set $own "app.kubernetes.io/component" . }}{{ end }}
{{- $selector := include "wolfscale.selector" $root | fromYaml -}}
name: {{ list (include "wolfscale.name" $root) .suffix | compact | join "-" }}
namespace: {{ include "wolfscale.namespace" $root | quote }}
labels: {{- mergeOverwrite (dict) ($root.Values.commonLabels | default dict) $own (.labels | default dict) (pick $own "app.kubernetes.io/component") $selector | toYaml | nindent 2 }}
{{- with mergeOverwrite (dict) ($root.Values.commonAnnotations | default dict) (.annotations | default dict) }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The DNS domain of the release's Services. */}}
{{- define "wolfscale.domain" -}}
{{ include "wolfscale.namespace" . }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* What the pods are: "cluster", "bridge" or "witness". */}}
{{- define "wolfscale.kind" -}}
{{- $site := include "wolfscale.site" . | fromYaml }}
{{- if and (eq .Values.mode "bridge") $site.witness }}witness{{ else }}{{ .Values.mode }}{{ end }}
{{- end }}

{{/* This release's entry of bridge.sites, with its `number` counted from 1. Empty if it has none. */}}
{{- define "wolfscale.site" -}}
{{- range $index, $site := .Values.bridge.sites }}
{{- if eq $site.name $.Values.bridge.site }}{{ merge (dict "number" (add1 $index)) $site | toYaml }}{{ end }}
{{- end }}
{{- end }}

{{/* The ports that the pods listen on, by name. */}}
{{- define "wolfscale.ports" -}}
{{- $kind := include "wolfscale.kind" . -}}
peer: 7654
api: 8080
{{- if ne $kind "witness" }}
proxy: 8007
{{- end }}
{{- if eq $kind "bridge" }}
relay: 7656
{{- end }}
{{- end }}

{{- define "wolfscale.apiScheme" -}}
{{- $api := .Values.settings.api | default dict }}
{{- if or $api.tls $api.tls_certificate }}https{{ else }}http{{ end }}
{{- end }}

{{/* The alerts compare the members of one job, so all sites of a bridge share it. */}}
{{- define "wolfscale.job" -}}
{{- if .Values.monitoring.job }}{{ .Values.monitoring.job }}
{{- else if eq .Values.mode "bridge" }}{{ .Values.settings.cluster.name }}
{{- else }}{{ include "wolfscale.namespace" . }}/{{ include "wolfscale.name" . }}
{{- end }}
{{- end }}

{{- define "wolfscale.secretName" -}}
{{ .Values.existingSecret | default (include "wolfscale.name" .) }}
{{- end }}

{{- define "wolfscale.serviceAccountName" -}}
{{- with .Values.serviceAccount }}
{{- .name | default (ternary "default" (include "wolfscale.name" $) (eq (toString .create) "false")) }}
{{- end }}
{{- end }}

{{/* The Secrets that the agent reads, by their folder in /run/secrets. */}}
{{- define "wolfscale.secrets" -}}
wolfscale: {{ include "wolfscale.secretName" . }}
{{- with .Values.encryptionSecret }}
encryption: {{ . | quote }}
{{- end }}
{{- with .Values.backup.s3Secret }}
s3: {{ . | quote }}
{{- end }}
{{- end }}

{{/* The fields that the agent's containers share. It ends with volumeMounts, so a caller can add more. */}}
{{- define "wolfscale.container" -}}
image: {{ include "wolfscale.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{- toYaml .Values.securityContext | nindent 2 }}
resources: {{- toYaml .Values.resources | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
{{- $env := .Values.extraEnv }}
{{- if .Values.backup.s3Secret }}
{{- $env = append $env (dict "name" "AWS_SHARED_CREDENTIALS_FILE" "value" "/run/secrets/s3/credentials") }}
{{- end }}
{{- with $env }}
env: {{- toYaml . | nindent 2 }}
{{- end }}
volumeMounts:
  - {name: data, mountPath: /var/lib/wolfscale}
  - {name: config, mountPath: /etc/wolfscale, readOnly: true}
  - {name: tmp, mountPath: /tmp}
  {{- range $folder, $_ := include "wolfscale.secrets" . | fromYaml }}
  - {name: {{ $folder }}-secret, mountPath: /run/secrets/{{ $folder }}, readOnly: true}
  {{- end }}
  {{- if .Values.backup.existingClaim }}
  - {name: backup, mountPath: /backup}
  {{- end }}
  {{- with .Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
