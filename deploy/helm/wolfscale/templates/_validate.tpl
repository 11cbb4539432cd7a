{{/* The rules that values.schema.json cannot express, or cannot explain. */}}
{{- define "wolfscale.validate" -}}
{{- $name := include "wolfscale.name" . }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) }}
  {{- fail (printf "%q cannot name a StatefulSet and its Services; set fullnameOverride to at most 52 lower-case letters, digits and hyphens, beginning with a letter" $name) }}
{{- end }}
{{- if dig "database" "password" "" .Values.settings }}
  {{- fail "settings.database.password would be readable in a ConfigMap; put it into existingSecret" }}
{{- end }}
{{- if not (or .Values.image.tag .Values.image.digest) }}
  {{- fail "the image needs image.tag or image.digest" }}
{{- end }}
{{- with .Values.backup }}
  {{- if and .s3 .existingClaim }}
    {{- fail "backups have one destination; set backup.s3 or backup.existingClaim, not both" }}
  {{- else if and .s3Secret (not .s3) }}
    {{- fail "backup.s3Secret has no effect without a bucket; set backup.s3" }}
  {{- else if hasPrefix "/" (dig "backup" "destination" "" $.Values.settings) }}
    {{- fail "settings.backup.destination would be a folder inside each pod; set backup.existingClaim instead" }}
  {{- end }}
{{- end }}
{{- include (printf "wolfscale.validate.%s" .Values.mode) . }}
{{- end }}

{{- define "wolfscale.validate.cluster" -}}
{{- if eq (mod (int .Values.replicas) 2) 0 }}
  {{- fail (printf "replicas must be odd: %v members tolerate no more failures than %d" .Values.replicas (sub .Values.replicas 1)) }}
{{- end }}
{{- if or .Values.bridge.site .Values.bridge.sites .Values.bridge.galeraNodes .Values.bridge.exposeAPI }}
  {{- fail "the values under bridge have no effect on a cluster; set mode=bridge, or remove them" }}
{{- end }}
{{- if include "wolfscale.proxy.enabled" . }}
  {{- fail "standaloneProxy is for a bridge; every member of a cluster runs a proxy, and the Service NAME-proxy balances over them" }}
{{- end }}
{{- range $key := list "id" "role" "advertise_address" }}
  {{- if dig "node" $key "" $.Values.settings }}
    {{- fail (printf "settings.node.%s would apply to every member; remove it" $key) }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "wolfscale.validate.bridge" -}}
{{- $bridge := .Values.bridge }}
{{- $names := list }}
{{- $addresses := list }}
{{- range $bridge.sites }}
  {{- $names = append $names .name }}
  {{- $addresses = append $addresses .address }}
{{- end }}
{{- if not $names }}
  {{- fail "bridge.sites is empty; list the name and address of every site's agent" }}
{{- else if or (ne (len $names) (len (uniq $names))) (ne (len $addresses) (len (uniq $addresses))) }}
  {{- fail "each entry of bridge.sites needs a name and an address of its own" }}
{{- else if not (has $bridge.site $names) }}
  {{- fail (printf "bridge.site is %q; set it to the site that this release runs: %s" $bridge.site (join ", " $names)) }}
{{- else if not (dig "cluster" "name" "" .Values.settings) }}
  {{- fail "a bridge needs settings.cluster.name, the same at all sites" }}
{{- else if not .Values.existingSecret }}
  {{- fail "a bridge needs existingSecret, because its cluster-secret must be the same at all sites" }}
{{- else if eq (include "wolfscale.kind" .) "witness" }}
  {{- if or $bridge.galeraNodes $bridge.prepare.adminSecret }}
    {{- fail "a witness has no database; remove bridge.galeraNodes and bridge.prepare" }}
  {{- end }}
{{- else if not $bridge.galeraNodes }}
  {{- fail "bridge.galeraNodes is empty; list the Galera nodes of this site" }}
{{- else if and $bridge.prepare.adminSecret (not $bridge.prepare.accountHost) }}
  {{- fail "a pod's address changes; set bridge.prepare.accountHost to the pod network, such as 10.%" }}
{{- end }}
{{- end }}
