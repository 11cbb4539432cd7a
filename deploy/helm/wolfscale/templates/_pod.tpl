{{/* A repository that names its own registry keeps it. */}}
{{- define "wolfscale.image" -}}
{{- $image := .Values.image }}
{{- $registry := dig "imageRegistry" "" (.Values.global | default dict) | default $image.registry }}
{{- if and $registry (not (regexMatch "^([^/]*[.:][^/]*|localhost)/" $image.repository)) }}{{ trimSuffix "/" $registry }}/{{ end }}
{{- $image.repository }}{{ with $image.digest }}@{{ . }}{{ else }}:{{ $image.tag }}{{ end }}
{{- end }}

{{/* The fields of a pod's spec that the agent and the standalone proxies share. Takes a dict with
`root`, the `values` that place the pods, and the `selector` of the pods that should stay apart. */}}
{{- define "wolfscale.pod" -}}
{{- $root := .root -}}
serviceAccountName: {{ include "wolfscale.serviceAccountName" $root }}
{{- if eq (toString $root.Values.serviceAccount.create) "false" }}
automountServiceAccountToken: false
{{- end }}
# A Service named wolfscale-api would set WOLFSCALE_API_PORT, which the agent reads as a setting.
enableServiceLinks: false
securityContext: {{- toYaml $root.Values.podSecurityContext | nindent 2 }}
{{- $pullSecrets := list }}
{{- range concat (dig "imagePullSecrets" list ($root.Values.global | default dict) | default list) ($root.Values.imagePullSecrets | default list) }}
{{- $pullSecrets = append $pullSecrets (ternary (dict "name" .) . (kindIs "string" .)) }}
{{- end }}
{{- with $pullSecrets }}
imagePullSecrets: {{- uniq . | toYaml | nindent 2 }}
{{- end }}
{{- range $key, $value := pick .values "priorityClassName" "runtimeClassName" "schedulerName" "nodeSelector" "tolerations" "topologySpreadConstraints" }}
{{- if $value }}
{{ dict $key $value | toYaml }}
{{- end }}
{{- end }}
affinity:
  {{- with .values.nodeAffinity }}
  nodeAffinity: {{- toYaml . | nindent 4 }}
  {{- end }}
  podAntiAffinity:
    {{- $pods := dict "matchLabels" (fromYaml .selector) | toJson }}
    {{- if eq .values.antiAffinity "required" }}
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector: {{ $pods }}
    {{- end }}
    preferredDuringSchedulingIgnoredDuringExecution:
      {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
      - weight: 100
        podAffinityTerm:
          topologyKey: {{ . }}
          labelSelector: {{ $pods }}
      {{- end }}
{{- end }}
