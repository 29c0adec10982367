{{- /* Applies a file of definitions after each installation and upgrade, once scaling has ended.
A rollback does not apply the earlier file, because that could delete queues with messages. */}}
{{- $apply := .Values.apply }}
{{- if $apply.enabled }}
{{- if eq (empty $apply.file) (empty $apply.configMapName) }}
{{- fail "apply.enabled requires either apply.file or apply.configMapName: pass --set-file apply.file=definitions.toml" }}
{{- end }}
{{- if and (or $apply.prefix $apply.kinds) (not $apply.prune) }}
{{- fail "apply.prefix and apply.kinds limit what is deleted, and require apply.prune" }}
{{- end }}
{{- $name := printf "%s-apply" (include "kontiki.name" .) }}
{{- /* Without `helm --wait`, the job starts before the nodes. */}}
{{- $args := list "apply" "/etc/kontiki/apply/definitions.toml" "--timeout=10min" (printf "--default-owner=%s" .Release.Name) }}
{{- if $apply.prune }}{{ $args = append $args "--prune" }}{{ end }}
{{- with $apply.prefix }}{{ $args = append $args (printf "--prefix=%s" .) }}{{ end }}
{{- with $apply.kinds }}{{ $args = append $args (printf "--kind=%s" (join "," .)) }}{{ end }}
{{- if eq (int $apply.allowDataLossInRevision) (int .Release.Revision) }}{{ $args = append $args "--allow-data-loss" }}{{ end }}
{{- $volume := dict "name" "apply" "configMap" (dict "name" ($apply.configMapName | default $name)) }}
{{- $mount := dict "name" "apply" "mountPath" "/etc/kontiki/apply" "readOnly" true }}
{{- if $apply.file }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
data:
  definitions.toml: {{ toJson $apply.file }}
---
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.job.labels" . | nindent 4 }}
  annotations: {{- include "kontiki.job.annotations" . }}
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-weight: "3"
    {{- /* The job is kept, because its log lists the changes. */}}
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  {{- include "kontiki.scaleJob" (dict
    "root" .
    "containers" (list (dict "name" "apply" "args" $args))
    "podSpec" (list (dict "volumes" (list $volume)))
    "containerSpec" (list (dict "volumeMounts" (list $mount)))
  ) | nindent 2 }}
{{- end }}
