{{/* Whether this revision restores a backup. */}}
{{- define "kontiki.restoring" -}}
{{ if .Values.restore.enabled }}yes{{ end }}
{{- end }}

{{/* Spec of a Job that can access the backups. Arguments: dict "root" . "name" ... "args" (list ...). */}}
{{- define "kontiki.backupJob" -}}
{{- $backup := .root.Values.backup }}
{{- if eq (empty $backup.s3Url) (empty $backup.claimName) }}
{{- fail (printf "%s.enabled requires exactly one of backup.s3Url and backup.claimName" .name) }}
{{- end }}
{{- $args := .args }}
{{- $volumes := list }}
{{- $mounts := list }}
{{- with $backup.claimName }}
{{- $volumes = append $volumes (dict "name" "backups" "persistentVolumeClaim" (dict "claimName" .)) }}
{{- $mounts = append $mounts (dict "name" "backups" "mountPath" "/backups") }}
{{- end }}
{{- $key := $backup.keySecretName | default .root.Values.encryption.secretName }}
{{- if $key }}
{{- $args = concat $args (list "--key-file" "/etc/kontiki/encryption/keys") }}
{{- $volumes = append $volumes (dict "name" "encryption" "secret" (dict "secretName" $key "defaultMode" 0440 "items" (list (dict "key" "keys" "path" "keys")))) }}
{{- $mounts = append $mounts (dict "name" "encryption" "mountPath" "/etc/kontiki/encryption" "readOnly" true) }}
{{- end }}
{{- $container := dict "volumeMounts" $mounts }}
{{- with $backup.secretName }}
{{- $_ := set $container "envFrom" (list (dict "secretRef" (dict "name" .))) }}
{{- end }}
{{- include "kontiki.job" (dict
  "root" .root
  "containers" (list (dict "name" .name "args" $args))
  "podSpec" (list (dict "volumes" $volumes) $backup.podSpec)
  "containerSpec" (list $container (pick $backup "resources") $backup.containerSpec)
) }}
{{- end }}
