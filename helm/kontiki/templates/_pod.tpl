{{/* Whether OpenShift assigns the user and group ids. If it is only detected, an existing release
keeps its ids, which own its data. */}}
{{- define "kontiki.openshift" -}}
{{- if kindIs "bool" .Values.openshift }}
{{- if .Values.openshift }}yes{{ end }}
{{- else if .Capabilities.APIVersions.Has "security.openshift.io/v1" }}
{{- $name := include "kontiki.name" . }}
{{- $found := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if not (dig "spec" "template" "spec" "securityContext" "runAsUser" 0 $found) }}yes{{ end }}
{{- end }}
{{- end }}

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
  {{- if not (include "kontiki.openshift" .) }}
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  {{- end }}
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
{{- else }}
- name: KONTIKI_TLS
  value: "false"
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
{{- if and .Values.tls.enabled .Values.tls.caSecretName }}
- name: tls
  projected:
    defaultMode: 0440
    sources:
      - secret:
          name: {{ include "kontiki.tls.secret" . }}
          items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
      - secret:
          name: {{ .Values.tls.caSecretName | quote }}
          items: [{key: ca.crt, path: ca.crt}]
{{- else if .Values.tls.enabled }}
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

{{- define "kontiki.metrics.volume" -}}
name: metrics-token
secret:
  secretName: {{ include "kontiki.metrics.secret" . | quote }}
  defaultMode: 0440
  items: [{key: token, path: token}]
{{- end }}
