{{/* Empty if the standalone proxies are off. `helm upgrade --reuse-values` may leave the key unset. */}}
{{- define "wolfscale.proxy.enabled" -}}
{{- if (.Values.standaloneProxy | default dict).enabled }}true{{ end }}
{{- end }}

{{/* The name differs from the agent's, so that the agent's selector matches no proxy. */}}
{{- define "wolfscale.proxy.selector" -}}
app.kubernetes.io/name: wolfscale-proxy
app.kubernetes.io/instance: {{ include "wolfscale.name" . | quote }}
{{- end }}

{{/* The agents' APIs, as a JSON list. The first one tells the proxy which site it belongs to. */}}
{{- define "wolfscale.proxy.members" -}}
{{- $port := (include "wolfscale.ports" . | fromYaml).api }}
{{- $own := printf "%s-api.%s:%v" (include "wolfscale.name" .) (include "wolfscale.domain" .) .Values.services.api.port }}
{{- $others := list }}
{{- $usesWAN := false }}
{{- range .Values.bridge.sites }}
  {{- $api := printf "%s:%v" (regexReplaceAll ":[0-9]+$" .address "") $port }}
  {{- if ne .name $.Values.bridge.site }}
    {{- if not .witness }}{{ $others = append $others $api }}{{ $usesWAN = true }}{{ end }}
  {{- else if eq (include "wolfscale.apiScheme" $) "https" }}
    {{- /* The agent's certificate names the site's host, and not the Service. */}}
    {{- $own = $api }}{{ $usesWAN = true }}
  {{- end }}
{{- end }}
{{- if and $usesWAN (not .Values.standaloneProxy.members) (not .Values.bridge.exposeAPI) }}
  {{- fail "standalone proxies poll the HTTP API of every site's agent; set bridge.exposeAPI=true at all sites to serve it on the Service NAME-wan, or list other routes in standaloneProxy.members" }}
{{- end }}
{{- .Values.standaloneProxy.members | default (prepend $others $own) | toJson }}
{{- end }}

{{/* All settings of a standalone proxy, as a map from SECTION.KEY to the value. */}}
{{- define "wolfscale.proxy.settings" -}}
{{- $ports := include "wolfscale.ports" . | fromYaml }}
{{- $fixed := dict
  "proxy.bind_address" (printf "0.0.0.0:%v" $ports.proxy)
  "proxy.members" (include "wolfscale.proxy.members" . | fromJsonArray)
  "api.bind_address" (printf "0.0.0.0:%v" $ports.api)
  "api.token_file" "/run/secrets/wolfscale/monitor-token"
  "database.user" .Values.standaloneProxy.user
  "database.password_file" "/run/secrets/wolfscale/proxy-password" }}
{{- $all := dict }}
{{- range $setting, $value := omit (include "wolfscale.settings" . | fromYaml) "proxy.enabled" "proxy.tunnel" "proxy.drain_timeout_ms" }}
  {{- if regexMatch `^(proxy\.|log\.|api\.tls_ca$)` $setting }}{{ $_ := set $all $setting $value }}{{ end }}
{{- end }}
{{- range $section, $settings := .Values.standaloneProxy.settings }}
  {{- range $key, $value := $settings }}
    {{- $setting := printf "%s.%s" $section $key }}
    {{- if hasKey $fixed $setting }}
      {{- fail (printf "standaloneProxy.settings.%s is set by the chart, to %s; remove it" $setting (get $fixed $setting | toJson)) }}
    {{- end }}
    {{- $_ := set $all $setting $value }}
  {{- end }}
{{- end }}
{{- if eq (include "wolfscale.apiScheme" .) "https" }}
  {{- if not (or (hasKey $all "api.tls_ca") .Values.settings.api.tls_certificate) }}
    {{- fail "with settings.api.tls, standalone proxies need the agents' CA; mount their ca.pem, and name it in standaloneProxy.settings.api.tls_ca" }}
  {{- end }}
  {{- $_ := set $all "api.tls" true }}
{{- end }}
{{- mergeOverwrite $all $fixed | toYaml }}
{{- end }}
