{{- $link := .Values.link | default dict }}
{{- if $link.enabled }}
{{- $file := required "link.enabled requires link.file: pass --set-file link.file=links.toml" $link.file }}
{{- $name := printf "%s-link" (include "kontiki.name" .) }}
{{- $selector := set (include "kontiki.instance" . | fromYaml) "app.kubernetes.io/component" "link" }}
{{- /* One directory has the file and its secrets, so that the file can use relative paths. */}}
{{- $sources := list (dict "configMap" (dict "name" $name)) }}
{{- with $link.secretName }}
{{- $sources = append $sources (dict "secret" (dict "name" .)) }}
{{- end }}
{{- $pod := dict
  "restartPolicy" "Always"
  "terminationGracePeriodSeconds" 60
  "volumes" (list (dict "name" "link" "projected" (dict "defaultMode" 0440 "sources" $sources)))
}}
{{- $any := ternary "[::]" "0.0.0.0" (not (empty (include "kontiki.ipv6" .))) }}
{{- $container := dict
  "env" (list (dict "name" "KONTIKI_LINK_LISTEN" "value" (printf "%s:9690" $any)))
  "ports" (list (dict "name" "metrics" "containerPort" 9690))
  "livenessProbe" (dict "httpGet" (dict "path" "/livez" "port" "metrics") "timeoutSeconds" 5)
  "volumeMounts" (list (dict "name" "link" "mountPath" "/etc/kontiki/link" "readOnly" true))
}}
{{- with $link.envSecretName }}
{{- $_ := set $container "envFrom" (list (dict "secretRef" (dict "name" .))) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
data:
  links.toml: {{ toJson $file }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
spec:
  replicas: {{ ternary $link.replicas 1 (hasKey $link "replicas") | int }}
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- include "kontiki.patched" (list dict .Values.podLabels $selector) | nindent 8 }}
      annotations: {{- include "kontiki.patched" (list dict .Values.podAnnotations (dict "checksum/file" (sha256sum $file))) | nindent 8 }}
    spec:
      {{- include "kontiki.commands" (dict
        "root" .
        "containers" (list (dict "name" "link" "args" (list "link" "run" "/etc/kontiki/link/links.toml")))
        "podSpec" (list $pod $link.podSpec)
        "containerSpec" (list $container (pick $link "resources") $link.containerSpec)
      ) | nindent 6 }}
{{- if .Values.monitoring.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "kontiki.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      # The alert rules expect this job name.
      relabelings:
        - {action: replace, targetLabel: job, replacement: kontiki-link}
{{- end }}
{{- end }}
