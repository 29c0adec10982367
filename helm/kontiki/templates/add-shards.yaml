{{- /* After scaling out, adds shards so that the new nodes can lead writes. Not part of the
scale-out job, which also runs in rollbacks: shards cannot be removed again. */}}
{{- if and .Values.scaleOutShardsPerNode (include "kontiki.scalingOut" .) }}
{{- $args := list "cluster" "add-shards" "--per-node" (toString .Values.scaleOutShardsPerNode) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "kontiki.name" . }}-add-shards
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.job.labels" . | nindent 4 }}
  annotations: {{- include "kontiki.job.annotations" . }}
    helm.sh/hook: post-upgrade
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- include "kontiki.scaleJob" (dict "root" . "containers" (list (dict "name" "add-shards" "args" $args))) | nindent 2 }}
{{- end }}
