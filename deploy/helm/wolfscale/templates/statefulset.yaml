{{- include "wolfscale.validate" . }}
{{- $name := include "wolfscale.name" . }}
{{- $isCluster := eq .Values.mode "cluster" }}
{{- $prepare := .Values.bridge.prepare }}
{{- $prepares := and (not $isCluster) $prepare.adminSecret -}}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "wolfscale.metadata" (dict "root" $) | nindent 2 }}
spec:
  replicas: {{ ternary .Values.replicas 1 $isCluster }}
  serviceName: {{ $name }}-peers
  # No pod becomes ready alone: the first start needs all of them, and later ones a majority.
  podManagementPolicy: Parallel
  updateStrategy: {{- toYaml .Values.updateStrategy | nindent 4 }}
  selector:
    matchLabels: {{- include "wolfscale.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "wolfscale.selector" . | fromYaml | mergeOverwrite (dict) (.Values.commonLabels | default dict) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        {{- $settings := include "wolfscale.settings" . | fromYaml }}
        # Without cluster.peers, so that scaling restarts no member while the majority changes.
        checksum/settings: {{ omit $settings (ternary "cluster.peers" "" $isCluster) | toJson | sha256sum | trunc 32 | quote }}
        kubectl.kubernetes.io/default-container: wolfscale
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- include "wolfscale.pod" (dict "root" $ "values" .Values "selector" (include "wolfscale.selector" .)) | nindent 6 }}
      {{- if $prepares }}
      initContainers:
        - name: prepare
          {{- include "wolfscale.container" . | nindent 10 }}
            - {name: galera-admin, mountPath: /run/secrets/galera-admin, readOnly: true}
          # Only until the agent has a log: prepare needs every Galera node, and a restart must not.
          command: [sh, -c, 'test -e /var/lib/wolfscale/data/wal/metadata || exec wolfscale "$@"', sh]
          args:
            - bridge
            - prepare
            - --number={{ (include "wolfscale.site" . | fromYaml).number }}
            - {{ printf "--admin=%s" $prepare.adminUser | quote }}
            - --admin-password-file=/run/secrets/galera-admin/{{ $prepare.adminSecretKey }}
            - {{ printf "--account-host=%s" $prepare.accountHost | quote }}
      {{- end }}
      containers:
        - name: wolfscale
          {{- include "wolfscale.container" . | nindent 10 }}
          ports:
            {{- range $port, $number := include "wolfscale.ports" . | fromYaml }}
            - {name: {{ $port }}, containerPort: {{ $number }}}
            {{- end }}
          {{- $scheme := include "wolfscale.apiScheme" . | upper }}
          {{- if .Values.maintenance }}
          command: [tini, --, sleep, infinity]
          {{- else }}
          startupProbe:
            httpGet: {path: /health/live, port: api, scheme: {{ $scheme }}}
            {{- toYaml .Values.startupProbe | nindent 12 }}
          livenessProbe:
            httpGet: {path: /health/live, port: api, scheme: {{ $scheme }}}
            {{- toYaml .Values.livenessProbe | nindent 12 }}
          {{- end }}
          readinessProbe:
            httpGet: {path: /health/ready, port: api, scheme: {{ $scheme }}}
            {{- toYaml .Values.readinessProbe | nindent 12 }}
          {{- if $isCluster }}
          # The Services get time to stop sending clients here. On SIGTERM, a leader then hands over.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        - name: tmp
          emptyDir: {}
        {{- range $folder, $secret := include "wolfscale.secrets" . | fromYaml }}
        - name: {{ $folder }}-secret
          secret: {secretName: {{ $secret | quote }}, defaultMode: 0440}
        {{- end }}
        {{- if $prepares }}
        # Optional, so that the Secret can be deleted after the first start.
        - name: galera-admin
          secret: {secretName: {{ $prepare.adminSecret | quote }}, defaultMode: 0440, optional: true}
        {{- end }}
        {{- with .Values.backup.existingClaim }}
        - name: backup
          persistentVolumeClaim: {claimName: {{ . | quote }}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  # Kubernetes keeps these claims when the StatefulSet shrinks or is deleted.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- /* Without commonLabels and commonAnnotations: Kubernetes refuses any change to this template. */}}
        {{- range $key, $value := pick .Values.persistence "labels" "annotations" }}
        {{- if $value }}
        {{- dict $key $value | toYaml | nindent 8 }}
        {{- end }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
