{{- include "wolfscale.validate" . }}
{{- if and (include "wolfscale.proxy.enabled" .) (eq (include "wolfscale.kind" .) "bridge") }}
{{- $proxy := .Values.standaloneProxy }}
{{- /* Unlike `merge`, this lets an empty list of the proxies replace the agent's. */}}
{{- $values := omit .Values "topologySpreadConstraints" }}
{{- range $key, $value := $proxy }}{{ $_ := set $values $key $value }}{{ end }}
{{- $object := dict "root" $ "suffix" "standalone" "component" "standalone-proxy" }}
{{- $selector := include "wolfscale.proxy.selector" . }}
{{- $settings := include "wolfscale.proxy.settings" . | fromYaml }}
{{- $ports := pick (include "wolfscale.ports" . | fromYaml) "proxy" "api" }}
{{- $scheme := ternary "HTTPS" "HTTP" (hasKey $settings "api.tls_certificate") -}}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "wolfscale.metadata" $object | nindent 2 }}
data:
  wolfscale.toml: |
    {{- include "wolfscale.toml" $settings | trim | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "wolfscale.metadata" $object | nindent 2 }}
spec:
  replicas: {{ $proxy.replicas }}
  # A new proxy needs the agent to learn its routes, so some old ones must run until it is ready.
  strategy:
    type: RollingUpdate
    {{- if and (eq $values.antiAffinity "required") (gt (int $proxy.replicas) 1) }}
    # There may be no node for an additional pod.
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
    {{- else }}
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
    {{- end }}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- fromYaml $selector | mergeOverwrite (dict) (.Values.commonLabels | default dict) $values.podLabels | toYaml | nindent 8 }}
      annotations:
        checksum/settings: {{ toJson $settings | sha256sum | trunc 32 | quote }}
        {{- with $values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "wolfscale.pod" (dict "root" $ "values" $values "selector" $selector) | nindent 6 }}
      containers:
        - name: wolfscale
          image: {{ include "wolfscale.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [proxy]
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          resources: {{- toYaml $proxy.resources | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          {{- with $values.extraEnv }}
          env: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            {{- range $port, $number := $ports }}
            - {name: {{ $port }}, containerPort: {{ $number }}}
            {{- end }}
          livenessProbe:
            httpGet: {path: /health/live, port: api, scheme: {{ $scheme }}}
            {{- toYaml .Values.livenessProbe | nindent 12 }}
          readinessProbe:
            httpGet: {path: /health/ready, port: api, scheme: {{ $scheme }}}
            {{- toYaml .Values.readinessProbe | nindent 12 }}
          # The Service gets time to stop sending clients here.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          volumeMounts:
            - {name: config, mountPath: /etc/wolfscale, readOnly: true}
            - {name: wolfscale-secret, mountPath: /run/secrets/wolfscale, readOnly: true}
            {{- with $values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ include "wolfscale.name" . }}-standalone}
        # Without the cluster secret and the agent's password, which a proxy does not need.
        - name: wolfscale-secret
          secret:
            secretName: {{ include "wolfscale.secretName" . | quote }}
            defaultMode: 0440
            items:
              - {key: monitor-token, path: monitor-token}
              - {key: proxy-password, path: proxy-password}
        {{- with $values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
---
apiVersion: v1
kind: Service
metadata: {{- include "wolfscale.metadata" (merge (pick $proxy.service "labels" "annotations") $object) | nindent 2 }}
spec:
  type: {{ $proxy.service.type }}
  {{- with $proxy.service.spec }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  selector: {{- $selector | nindent 4 }}
  ports:
    - name: proxy
      port: {{ $proxy.service.port }}
      targetPort: proxy
      {{- with $proxy.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
{{- if and $proxy.podDisruptionBudget (gt (int $proxy.replicas) 1) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "wolfscale.metadata" $object | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
{{- end }}
{{- end }}
