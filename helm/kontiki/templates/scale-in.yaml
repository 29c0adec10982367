{{- /* Before scaling in, moves data to the remaining nodes. If this job fails, the upgrade stops
before any object is changed. */}}
{{- $name := include "kontiki.name" . }}
{{- $running := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) | int }}
{{- if gt $running (int .Values.replicas) }}
{{- $args := list "cluster" "remove-node" "--above" (toString .Values.replicas) "--wait" "24h" }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale-in
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.job.labels" . | nindent 4 }}
  annotations: {{- include "kontiki.job.annotations" . }}
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- include "kontiki.job" (dict "root" . "containers" (list (dict "name" "remove-nodes" "args" $args))) | nindent 2 }}
{{- end }}
