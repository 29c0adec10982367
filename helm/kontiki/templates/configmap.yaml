{{- $name := include "kontiki.name" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
data:
  # The nodes that bootstrap the cluster; later, the nodes that an empty node contacts to join. Kept
  # out of the pod template so that scaling does not restart all pods.
  members: {{ include "kontiki.members" . | quote }}
  {{- if not (include "kontiki.autoscaling" .) }}
  # Tells the scale-in job of a rollback how many nodes are deployed.
  size: {{ include "kontiki.size" . | quote }}
  {{- end }}
