{{- if not .Values.existingSecret }}
{{- $name := include "wolfscale.name" . }}
{{- $namespace := include "wolfscale.namespace" . }}
{{- $existing := (lookup "v1" "Secret" $namespace $name).data | default dict }}
{{- if not (and (get $existing "password") (get $existing "cluster-secret")) }}
  {{- range until (int .Values.replicas) }}
    {{- $claim := printf "data-%s-%d" $name . }}
    {{- if lookup "v1" "PersistentVolumeClaim" $namespace $claim }}
      {{- fail (printf "the volume %s exists, but the Secret %s with its database's password is missing or incomplete, and a new password would not work. Create a Secret with the earlier values, and name it in existingSecret. See \"Secrets\" in docs/deploy/kubernetes.md" $claim $name) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- /* The volumes outlive the release, and the password is in their databases. */}}
{{- $keep := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false" -}}
apiVersion: v1
kind: Secret
metadata: {{- include "wolfscale.metadata" (dict "root" $ "annotations" $keep) | nindent 2 }}
data:
  {{- range list "cluster-secret" "password" "monitor-token" }}
  {{ . }}: {{ get $existing . | default (randAlphaNum 48 | b64enc) | quote }}
  {{- end }}
{{- end }}
