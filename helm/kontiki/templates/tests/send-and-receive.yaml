{{- $name := include "kontiki.name" . }}
{{- $thing := printf "%s-test" $name }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $thing }}
  namespace: {{ $.Release.Namespace | quote }}
  {{- $labels := include "kontiki.job.podLabels" (list . "test") | fromYaml }}
  labels: {{- include "kontiki.patched" (list $labels (include "kontiki.labels" . | fromYaml)) | nindent 4 }}
  annotations:
    {{- with include "kontiki.job.podAnnotations" . | fromYaml }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    helm.sh/hook: test
    {{- /* The pod is kept for `helm test --logs`. */}}
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  {{- include "kontiki.commands" (dict "root" . "containers" (list
    (dict "name" "create-topic" "args" (list "topic" "create" $thing "--if-not-exists"))
    (dict "name" "produce" "args" (list "produce" $thing "--file" "/etc/passwd"))
    (dict "name" "consume" "args" (list "consume" $thing "--from" "earliest" "--count" "1"))
    (dict "name" "delete-topic" "args" (list "topic" "delete" $thing))
    (dict "name" "create-queue" "args" (list "queue" "create" $thing "--if-not-exists"))
    (dict "name" "send" "args" (list "queue" "send" $thing "a message"))
    (dict "name" "receive" "args" (list "queue" "receive" $thing "--wait" "30s" "--ack"))
    (dict "name" "delete-queue" "args" (list "queue" "delete" $thing))
  )) | nindent 2 }}
