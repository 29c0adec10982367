{{- /* Separate from the access Secret, so that Prometheus need not read the administrator's. */}}
{{- if and (or .Values.access.enabled .Values.link.enabled) (not .Values.monitoring.secretName) }}
{{- $name := include "kontiki.metrics.secret" . }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
  annotations:
    # During a rollback to a revision without this Secret, the remaining pods still mount it.
    helm.sh/resource-policy: keep
type: Opaque
data:
  token: {{ get $old "token" | default (randAlphaNum 48 | b64enc) }}
{{- end }}
