apiVersion: {{ ternary "policy/v1" "policy/v1beta1" (semverCompare ">=1.21-0" .Capabilities.KubeVersion.Version) }}
kind: PodDisruptionBudget
metadata:
  name: {{ include "kontiki.name" . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "kontiki.selector" . | nindent 6 }}
