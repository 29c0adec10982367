{{/* Spec of a Job that runs commands in sequence. Arguments: dict "root" . "containers" (list
...), and optionally "podSpec" and "containerSpec" with lists of further overrides. */}}
{{- define "kontiki.job" -}}
backoffLimit: 3
template:
  metadata:
    labels: {{- include "kontiki.job.podLabels" (list .root "job") | nindent 6 }}
    {{- with include "kontiki.job.podAnnotations" .root | fromYaml }}
    annotations: {{- toYaml . | nindent 6 }}
    {{- end }}
  spec:
    {{- include "kontiki.commands" . | nindent 4 }}
{{- end }}

{{/* Labels of a Job or CronJob. */}}
{{- define "kontiki.job.labels" -}}
{{- $given := .Values.jobs.labels }}
{{- include "kontiki.patched" (list dict $given (include "kontiki.labels" . | fromYaml)) }}
{{- end }}

{{/* Additional annotations of a Job or CronJob, indented for its metadata. */}}
{{- define "kontiki.job.annotations" -}}
{{- with .Values.jobs.annotations }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}

{{/* Labels of a pod that runs commands. Arguments: list ROOT COMPONENT. The chart's labels take
precedence, so that no Service selects the pod. */}}
{{- define "kontiki.job.podLabels" -}}
{{- $values := (first .).Values }}
{{- $own := set (include "kontiki.instance" (first .) | fromYaml) "app.kubernetes.io/component" (last .) }}
{{- include "kontiki.patched" (list dict $values.podLabels $values.jobs.podLabels $own) }}
{{- end }}

{{- define "kontiki.job.podAnnotations" -}}
{{- include "kontiki.patched" (list dict .Values.podAnnotations .Values.jobs.podAnnotations) }}
{{- end }}

{{/* Spec of a pod that runs commands in sequence. From the nodes' podSpec, it takes the fields that
decide whether a pod is admitted and can reach the nodes. A sidecar would keep it from finishing. */}}
{{- define "kontiki.commands" -}}
{{- $root := .root }}
{{- $containers := list }}
{{- $shared := pick ($root.Values.containerSpec | default dict) "securityContext" }}
{{- $changes := concat (list $shared $root.Values.jobs.containerSpec) (.containerSpec | default list) }}
{{- range .containers }}
{{- $container := include "kontiki.command" (dict "root" $root "name" .name "args" .args) | fromYaml }}
{{- $containers = append $containers (include "kontiki.patched" (prepend $changes $container) | fromYaml) }}
{{- end }}
{{- $pod := include "kontiki.pod" $root | fromYaml }}
{{- $_ := set $pod "restartPolicy" "Never" }}
{{- $_ := set $pod "containers" (list (last $containers)) }}
{{- with initial $containers }}
{{- $_ := set $pod "initContainers" . }}
{{- end }}
{{- with include "kontiki.secrets.volumes" $root }}
{{- $_ := set $pod "volumes" (fromYamlArray .) }}
{{- end }}
{{- $shared = pick ($root.Values.podSpec | default dict) "securityContext" "hostUsers" "serviceAccountName" "imagePullSecrets" "dnsPolicy" "dnsConfig" }}
{{- include "kontiki.patched" (concat (list $pod $shared $root.Values.jobs.podSpec) (.podSpec | default list)) }}
{{- end }}

{{/* A container that runs one CLI command. Arguments: dict "root" . "name" ... "args" (list
...). */}}
{{- define "kontiki.command" -}}
name: {{ .name }}
{{ include "kontiki.container" .root }}
args: {{- toYaml .args | nindent 2 }}
env:
  - name: KONTIKI_BOOTSTRAP
    value: {{ include "kontiki.name" .root }}.{{ .root.Release.Namespace }}.svc:9640
  {{- include "kontiki.client.env" .root | nindent 2 }}
resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {memory: 256Mi}
{{- with include "kontiki.secrets.mounts" .root }}
volumeMounts: {{- . | nindent 2 }}
{{- end }}
{{- end }}
