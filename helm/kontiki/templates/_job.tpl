{{/* Spec of a Job that runs commands in sequence. Arguments: dict "root" . "containers" (list
...). */}}
{{- define "kontiki.job" -}}
backoffLimit: 3
template:
  metadata:
    labels:
      app.kubernetes.io/name: kontiki
      app.kubernetes.io/instance: {{ .root.Release.Name }}
      app.kubernetes.io/component: job
  spec:
    {{- include "kontiki.commands" . | nindent 4 }}
{{- end }}

{{/* Spec of a pod that runs commands in sequence. */}}
{{- define "kontiki.commands" -}}
{{- $root := .root }}
{{- include "kontiki.pod" $root }}
restartPolicy: Never
{{- if rest .containers }}
initContainers:
  {{- range initial .containers }}
  {{- include "kontiki.command" (dict "root" $root "name" .name "args" .args) | nindent 2 }}
  {{- end }}
{{- end }}
containers:
  {{- with last .containers }}
  {{- include "kontiki.command" (dict "root" $root "name" .name "args" .args) | nindent 2 }}
  {{- end }}
{{- with include "kontiki.secrets.volumes" $root }}
volumes: {{- . | nindent 2 }}
{{- end }}
{{- end }}
