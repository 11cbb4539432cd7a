{{- /* `helm upgrade --reuse-values` may leave `create` unset. */}}
{{- if ne (toString .Values.serviceAccount.create) "false" }}
{{- $metadata := include "wolfscale.metadata" (dict "root" $ "annotations" .Values.serviceAccount.annotations) | fromYaml -}}
# The agent never calls the Kubernetes API. The account exists for a cloud role, such as a bucket's.
apiVersion: v1
kind: ServiceAccount
metadata: {{- set $metadata "name" (include "wolfscale.serviceAccountName" .) | toYaml | nindent 2 }}
automountServiceAccountToken: false
{{- end }}
