{{- $name := include "kontiki.name" . }}
{{- if .Values.monitoring.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "kontiki.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "kontiki.instance" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: page
      path: /metrics
      {{- if .Values.nameOverride }}
      # The alert rules expect this job name.
      relabelings:
        - {action: replace, targetLabel: job, replacement: kontiki}
      {{- end }}
      {{- if .Values.tls.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}.{{ .Release.Namespace }}.svc
        ca:
          secret:
            name: {{ include "kontiki.tls.secret" . }}
            key: ca.crt
      {{- end }}
{{- /* Alert rules and dashboards, if they are packaged with the chart. */}}
{{- range $path, $_ := .Files.Glob "rules/*.yml" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}-{{ base $path | trimSuffix ".yml" }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "kontiki.labels" $ | nindent 4 }}
    {{- with $.Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- $.Files.Get $path | nindent 2 }}
{{- end }}
{{- range $path, $_ := .Files.Glob "dashboards/*.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-{{ base $path | trimSuffix ".json" }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "kontiki.labels" $ | nindent 4 }}
    grafana_dashboard: "1"
    {{- with $.Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
data:
  {{ base $path }}: {{ $.Files.Get $path | toJson }}
{{- end }}
{{- end }}
