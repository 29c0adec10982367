{{- /* Checks cluster health before an upgrade changes anything, and before the scale-in job moves
data. Rendered only for upgrades: Argo CD renders every sync as an installation and runs pre-upgrade
hooks even before the first, when no node exists. */}}
{{- if and .Values.upgradeOnlyIfHealthy .Release.IsUpgrade (not (include "kontiki.stopped" .)) }}
{{- $args := list "cluster" "health" "--wait" "30s" }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "kontiki.name" . }}-healthy
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.job.labels" . | nindent 4 }}
  annotations: {{- include "kontiki.job.annotations" . }}
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- $job := include "kontiki.job" (dict "root" . "containers" (list (dict "name" "health" "args" $args))) }}
  {{- set (fromYaml $job) "backoffLimit" 0 | toYaml | nindent 2 }}
{{- end }}
