{{- $backup := .Values.backup | default dict }}
{{- if $backup.enabled }}
{{- if eq (empty $backup.s3Url) (empty $backup.claimName) }}
{{- fail "backup.enabled requires exactly one of backup.s3Url and backup.claimName" }}
{{- end }}
{{- /* After --reuse-values from an older release, the defaults of values.yaml are missing. */}}
{{- if not (and $backup.schedule $backup.timeoutSeconds (hasKey $backup "keep") (hasKey $backup "alertAfter")) }}
{{- fail "backup.enabled requires backup.schedule, backup.keep, backup.alertAfter and backup.timeoutSeconds: to get their defaults, upgrade with --reset-then-reuse-values" }}
{{- end }}
{{- $args := list "backup" "create" ($backup.s3Url | default "/backups") }}
{{- with $backup.keep }}
{{- $args = concat $args (list "--keep" (toString (int .))) }}
{{- end }}
{{- if $backup.incremental }}
{{- $args = concat $args (list "--incremental" "--full-every" ($backup.fullEvery | default "7d")) }}
{{- end }}
{{- $keyPod := dict }}
{{- $keyContainer := dict }}
{{- with $backup.keySecretName | default (.Values.encryption | default dict).secretName }}
{{- $args = concat $args (list "--key-file" "/etc/kontiki/encryption/keys") }}
{{- $_ := set $keyPod "volumes" (list (dict "name" "encryption" "secret" (dict "secretName" . "defaultMode" 0440 "items" (list (dict "key" "keys" "path" "keys"))))) }}
{{- $_ := set $keyContainer "volumeMounts" (list (dict "name" "encryption" "mountPath" "/etc/kontiki/encryption" "readOnly" true)) }}
{{- end }}
{{- $pod := dict }}
{{- $container := dict }}
{{- with $backup.claimName }}
{{- $_ := set $pod "volumes" (list (dict "name" "backups" "persistentVolumeClaim" (dict "claimName" .))) }}
{{- $_ := set $container "volumeMounts" (list (dict "name" "backups" "mountPath" "/backups")) }}
{{- end }}
{{- with $backup.secretName }}
{{- $_ := set $container "envFrom" (list (dict "secretRef" (dict "name" .))) }}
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
  jobTemplate:
    metadata:
      labels: {{- include "kontiki.job.labels" . | nindent 8 }}
      {{- with (.Values.jobs | default dict).annotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # A job that never ends would prevent all later backups.
      activeDeadlineSeconds: {{ int $backup.timeoutSeconds }}
      {{- include "kontiki.job" (dict
        "root" .
        "containers" (list (dict "name" "backup" "args" $args))
        "podSpec" (list $pod $keyPod $backup.podSpec)
        "containerSpec" (list $container $keyContainer (pick $backup "resources") $backup.containerSpec)
      ) | nindent 6 }}
{{- end }}
