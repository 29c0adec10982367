{{- if and (include "kontiki.access.mounted" .) (not .Values.access.secretName) }}
{{- $name := include "kontiki.access.secret" . }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- $password := get $old "password" | default (randAlphaNum 32 | b64enc) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
  annotations:
    # Kept on uninstall, like the volumes, whose data contains the administrator account.
    helm.sh/resource-policy: keep
type: Opaque
data:
  username: {{ get $old "username" | default (b64enc "admin") }}
  password: {{ $password }}
  administrator: {{ get $old "administrator" | default (printf "admin:%s" (b64dec $password) | b64enc) }}
  peer-secret: {{ get $old "peer-secret" | default (randAlphaNum 48 | b64enc) }}
{{- end }}
