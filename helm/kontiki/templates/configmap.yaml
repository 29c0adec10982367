{{- $name := include "kontiki.name" . }}
{{- /* Without the autoscaler's nodes: bootstrap waits for every member, and other nodes join. */}}
{{- $members := list }}
{{- range $i := until (int .Values.replicas) }}
{{- $members = append $members (printf "%d=%s-%d.%s:9641" (add1 $i) $name $i (include "kontiki.domain" $)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
data:
  # The nodes that bootstrap the cluster; later, the nodes that an empty node contacts to join. Kept
  # out of the pod template so that scaling does not restart all pods.
  members: {{ $members | join "," | quote }}
  kontiki.toml: |
    {{- include "kontiki.settings" . | trim | nindent 4 }}
