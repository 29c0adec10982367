{{- if and .Values.tls.enabled (not .Values.tls.secretName) }}
{{- $names := include "kontiki.tls.names" . | fromYamlArray }}
{{- if .Values.tls.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "kontiki.name" . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
spec:
  secretName: {{ include "kontiki.tls.secret" . }}
  issuerRef: {{- toYaml .Values.tls.issuerRef | nindent 4 }}
  dnsNames: {{- toYaml $names | nindent 4 }}
  ipAddresses: ["127.0.0.1"]
  usages: [digital signature, server auth, client auth]
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
{{- else }}
{{- /* Generated once. The certificate is reissued only if its DNS names change or its Secret is
deleted. */}}
{{- $name := include "kontiki.tls.secret" . }}
{{- $keeper := printf "%s-authority" (include "kontiki.name" .) }}
{{- $days := 3650 }}
{{- $mark := $names | join " " | sha256sum }}
{{- $authority := dict }}
{{- $known := (lookup "v1" "Secret" .Release.Namespace $keeper).data }}
{{- if $known }}
{{- $authority = buildCustomCert (index $known "tls.crt") (index $known "tls.key") }}
{{- else }}
{{- $authority = genCAWithKey (printf "%s authority" (include "kontiki.name" .)) $days (genPrivateKey "ecdsa") }}
{{- end }}
{{- $old := lookup "v1" "Secret" .Release.Namespace $name }}
{{- $data := dict }}
{{- if and $known $old.data (eq $mark (dig "metadata" "annotations" "kontiki/names" "" $old)) }}
{{- $data = $old.data }}
{{- else }}
{{- $made := genSignedCertWithKey "kontiki" (list "127.0.0.1") $names $days $authority (genPrivateKey "ecdsa") }}
{{- $data = dict "tls.crt" (b64enc $made.Cert) "tls.key" (b64enc $made.Key) "ca.crt" (b64enc $authority.Cert) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $keeper }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: kubernetes.io/tls
data:
  tls.crt: {{ b64enc $authority.Cert }}
  tls.key: {{ b64enc $authority.Key }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    kontiki/names: {{ $mark }}
type: kubernetes.io/tls
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}

{{- /* DNS names of the Services, and wildcards for all nodes, so that scaling needs no new
certificate. */}}
{{- define "kontiki.tls.names" -}}
{{- $name := include "kontiki.name" . }}
{{- $space := .Release.Namespace }}
- localhost
- {{ $name }}
- {{ $name }}.{{ $space }}
- {{ $name }}.{{ $space }}.svc
- {{ $name }}.{{ $space }}.svc.cluster.local
- "*.{{ include "kontiki.domain" . }}"
- "*.{{ include "kontiki.domain" . }}.cluster.local"
{{- if .Values.external.enabled }}
- "*.{{ .Values.external.domain }}"
{{- end }}
{{- range .Values.tls.dnsNames }}
- {{ . | quote }}
{{- end }}
{{- end }}
