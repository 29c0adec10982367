# This account has no permissions, and its token is not mounted in the pods.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "kontiki.name" . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
