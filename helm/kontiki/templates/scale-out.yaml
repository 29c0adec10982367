{{- /* After scaling out, rebalances shards onto the new nodes. */}}
{{- $name := include "kontiki.name" . }}
{{- $running := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) | int }}
{{- if and $running (lt $running (int .Values.replicas)) }}
{{- $wait := list "cluster" "health" "--nodes" (toString .Values.replicas) "--wait" "1h" }}
{{- $spread := list "cluster" "rebalance" "--wait" "24h" }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale-out
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.job.labels" . | nindent 4 }}
  annotations: {{- include "kontiki.job.annotations" . }}
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- include "kontiki.job" (dict "root" . "containers" (list
    (dict "name" "wait-for-nodes" "args" $wait)
    (dict "name" "move-shards" "args" $spread)
  )) | nindent 2 }}
{{- end }}
