{{- /* Restores a backup after scaling has ended, and before definitions are applied. A repeated run
resumes or confirms the same restore, and a cluster with other data refuses it. */}}
{{- if include "kontiki.restoring" . }}
{{- $restore := .Values.restore }}
{{- /* Without `helm --wait`, the job starts before the nodes. */}}
{{- $args := list "backup" "restore" (.Values.backup.s3Url | default "/backups") "--timeout=10min" }}
{{- with $restore.backup }}{{ $args = append $args (printf "--backup=%s" .) }}{{ end }}
{{- if $restore.allowUnencrypted }}{{ $args = append $args "--allow-unencrypted" }}{{ end }}
{{- if $restore.allowExpiry }}{{ $args = append $args "--allow-expiry" }}{{ end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "kontiki.name" . }}-restore
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.job.labels" . | nindent 4 }}
  annotations: {{- include "kontiki.job.annotations" . }}
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-weight: "2"
    {{- /* The job is kept, because its log names the backup and the data that will expire. */}}
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  {{- include "kontiki.backupJob" (dict "root" . "name" "restore" "args" $args) | nindent 2 }}
{{- end }}
