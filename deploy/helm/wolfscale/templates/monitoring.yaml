{{- $job := include "wolfscale.job" . }}
{{- with .Values.monitoring.serviceMonitor }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- include "wolfscale.metadata" (dict "root" $ "labels" $.Values.monitoring.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "wolfscale.selector" $ | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
    - port: api
      scheme: {{ include "wolfscale.apiScheme" $ }}
      authorization:
        credentials: {name: {{ include "wolfscale.secretName" $ }}, key: monitor-token}
      relabelings:
        - {targetLabel: job, replacement: {{ $job | quote }}}
        # A member keeps its name when its address changes.
        {{- if eq $.Values.mode "bridge" }}
        - {targetLabel: instance, replacement: {{ $.Values.bridge.site | quote }}}
        {{- else }}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        {{- end }}
      {{- with .endpoint }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
{{- end }}
{{- end }}

{{- if .Values.monitoring.prometheusRule.enabled }}
{{- /* files/alerts.yml is a link to dashboards/alerts.yml. Each of its series is limited to this
release's job, or else two releases would each raise the other's alerts too. */}}
{{- $rules := .Files.Get "files/alerts.yml" | required "files/alerts.yml is missing; copy the chart with `helm package`" | fromYaml }}
{{- $series := `\b(wolfscale_\w+|up|instance:\w+:\w+)\b(?:\{([^}]*)\})?` }}
{{- range $rules.groups }}
  {{- range .rules }}
    {{- $expr := replace `{job="wolfscale"}` "" .expr }}
    {{- $_ := regexReplaceAll $series $expr (printf `${1}{job=%q,${2}}` $job) | replace ",}" "}" | set . "expr" }}
  {{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "wolfscale.metadata" (dict "root" $ "labels" $.Values.monitoring.labels) | nindent 2 }}
spec: {{- toYaml $rules | nindent 2 }}
{{- end }}
