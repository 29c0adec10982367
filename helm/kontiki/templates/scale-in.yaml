{{- /* Before scaling in, moves data to the remaining nodes. If this job fails, the upgrade or
rollback stops before any object is changed. It also brings back the nodes that an unfinished
scale-in was removing, if this revision has them: `helm --wait` needs them before any later hook.

A rollback runs the hooks that were rendered for its target revision, when the later size was not
known. Therefore every revision has this job, and it asks the cluster which nodes exist. */}}
{{- if not (include "kontiki.omitsSize" .) }}
{{- $size := include "kontiki.size" . }}
{{- $upgrade := or (gt (include "kontiki.running" . | int) (int $size)) (include "kontiki.scaleInUnfinished" .) }}
{{- /* A variable instead of a flag, because the entry is missing with autoscaling. */}}
{{- $source := dict "configMapKeyRef" (dict "name" (include "kontiki.name" .) "key" "size" "optional" true) }}
{{- $container := dict "env" (list (dict "name" "KONTIKI_DEPLOYED_NODES" "valueFrom" $source)) }}
{{- $args := list "cluster" "remove-node" "--above" $size "--wait" "24h" }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "kontiki.name" . }}-scale-in
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.job.labels" . | nindent 4 }}
  annotations: {{- include "kontiki.job.annotations" . }}
    helm.sh/hook: {{ if $upgrade }}pre-upgrade,{{ end }}pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- include "kontiki.scaleJob" (dict "root" . "containers" (list (dict "name" "remove-nodes" "args" $args)) "containerSpec" (list $container)) | nindent 2 }}
{{- end }}
