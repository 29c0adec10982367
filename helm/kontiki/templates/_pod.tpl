{{/* Pod spec fields shared by nodes, jobs and tests. */}}
{{- define "kontiki.pod" -}}
automountServiceAccountToken: false
# Service link variables such as KONTIKI_PORT would be parsed as settings.
enableServiceLinks: false
serviceAccountName: {{ include "kontiki.name" . }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- with .Values.scheduling.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.scheduling.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.scheduling.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- end }}

{{- define "kontiki.container" -}}
image: {{ include "kontiki.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* Environment variables with which the `kontiki` CLI connects as the administrator in any
pod. */}}
{{- define "kontiki.client.env" -}}
{{- if .Values.tls.enabled }}
- name: KONTIKI_TLS_CA
  value: /etc/kontiki/tls/ca.crt
{{- end }}
{{- if .Values.access.enabled }}
- name: KONTIKI_USER
  valueFrom:
    secretKeyRef:
      name: {{ include "kontiki.access.secret" . }}
      key: username
- name: KONTIKI_PASSWORD_FILE
  value: /etc/kontiki/access/password
{{- end }}
{{- end }}

{{/* Secrets are mounted as directories: a file mounted with subPath is not updated when its Secret
changes. */}}
{{- define "kontiki.secrets.mounts" -}}
{{- if .Values.tls.enabled }}
- name: tls
  mountPath: /etc/kontiki/tls
  readOnly: true
{{- end }}
{{- if include "kontiki.access.mounted" . }}
- name: access
  mountPath: /etc/kontiki/access
  readOnly: true
{{- end }}
{{- end }}

{{- define "kontiki.secrets.volumes" -}}
{{- if .Values.tls.enabled }}
- name: tls
  secret:
    secretName: {{ include "kontiki.tls.secret" . }}
    defaultMode: 0440
{{- end }}
{{- if include "kontiki.access.mounted" . }}
- name: access
  secret:
    secretName: {{ include "kontiki.access.secret" . }}
    defaultMode: 0440
{{- end }}
{{- end }}

{{/* A container that runs one CLI command. Arguments: dict "root" . "name" ... "args" (list
...). */}}
{{- define "kontiki.command" -}}
- name: {{ .name }}
  {{- include "kontiki.container" .root | nindent 2 }}
  args: {{- toYaml .args | nindent 4 }}
  env:
    - name: KONTIKI_BOOTSTRAP
      value: {{ include "kontiki.name" .root }}.{{ .root.Release.Namespace }}.svc:9640
    {{- include "kontiki.client.env" .root | nindent 4 }}
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 256Mi}
  {{- with include "kontiki.secrets.mounts" .root }}
  volumeMounts: {{- . | nindent 4 }}
  {{- end }}
{{- end }}
