{{- $backup := .Values.backup }}
{{- if $backup.enabled }}
{{- $args := list "backup" "create" ($backup.s3Url | default "/backups") }}
{{- if not (or $backup.keySecretName .Values.encryption.secretName) }}
{{- $settings := include "kontiki.settings.effective" . | fromYaml }}
{{- if $backup.allowUnencrypted }}
{{- $args = append $args "--allow-unencrypted" }}
{{- else if or (get $settings "storage.key_file") (eq (get $settings "storage.volume_encrypted") "true") }}
{{- fail "the nodes are encrypted, but their backups have no key: in the same upgrade, set backup.keySecretName to a Secret whose entry `keys` is a file from `kontiki key generate`, or set backup.allowUnencrypted if the store encrypts them" }}
{{- end }}
{{- end }}
{{- with $backup.keep }}
{{- $args = concat $args (list "--keep" (toString (int .))) }}
{{- end }}
{{- if $backup.incremental }}
{{- $args = concat $args (list "--incremental" "--full-every" $backup.fullEvery) }}
{{- end }}
apiVersion: {{ ternary "batch/v1" "batch/v1beta1" (semverCompare ">=1.21-0" .Capabilities.KubeVersion.Version) }}
kind: CronJob
metadata:
  # The name of a CronJob is limited to 52 characters.
  name: {{ include "kontiki.name" . | trunc 45 | trimSuffix "-" }}-backup
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.job.labels" . | nindent 4 }}
  {{- with include "kontiki.job.annotations" . }}
  annotations: {{- . }}
  {{- end }}
spec:
  schedule: {{ $backup.schedule | quote }}
  {{- with $backup.timeZone }}
  timeZone: {{ . | quote }}
  {{- end }}
  concurrencyPolicy: Forbid
  {{- /* A backup of the empty cluster would become the newest one. */}}
  {{- if include "kontiki.restoring" . }}
  suspend: true
  {{- end }}
  jobTemplate:
    metadata:
      labels: {{- include "kontiki.job.labels" . | nindent 8 }}
      {{- with .Values.jobs.annotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # A job that never ends would prevent all later backups.
      activeDeadlineSeconds: {{ int $backup.timeoutSeconds }}
      {{- include "kontiki.backupJob" (dict "root" . "name" "backup" "args" $args) | nindent 6 }}
{{- end }}
