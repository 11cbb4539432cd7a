{{- /* For a single pod, a budget would either allow every eviction or block every drain. */}}
{{- if and .Values.podDisruptionBudget (eq .Values.mode "cluster") (gt (int .Values.replicas) 1) -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "wolfscale.metadata" (dict "root" $) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "wolfscale.selector" . | nindent 6 }}
{{- end }}
