{{/* Value of the label app.kubernetes.io/name. Not the chart's name, which an alias changes: that
would rename the objects of existing releases. */}}
{{- define "kontiki.application" -}}
{{ .Values.nameOverride | default "kontiki" }}
{{- end }}

{{/* Base name of all objects. At most 52 characters: a StatefulSet appends 11 to form a label
value, which is limited to 63. */}}
{{- define "kontiki.name" -}}
{{- $name := .Release.Name -}}
{{- $application := include "kontiki.application" . -}}
{{- if or .Values.nameOverride (not (contains "kontiki" $name)) -}}
{{- $name = printf "%s-%s" $name $application -}}
{{- end -}}
{{- .Values.fullnameOverride | default $name | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{/* Fails if two aliases of this chart in one release would share names or select each other's
pods. The subcharts of a release share only the .Release map. */}}
{{- define "kontiki.unique" -}}
{{- $claims := dict "nameOverride" (include "kontiki.application" .) "fullnameOverride" (include "kontiki.name" .) }}
{{- range $value, $name := $claims }}
{{- $key := printf "kontiki/%s/%s" $value $name }}
{{- $owner := get $.Release $key | default $.Template.BasePath }}
{{- if ne $owner $.Template.BasePath }}
{{- fail (printf "the subcharts %s and %s both use the name %q: set a different %s for the one that you are adding" (dir $owner) (dir $.Template.BasePath) $name (ternary "nameOverride" "nameOverride and fullnameOverride" (not $.Values.fullnameOverride))) }}
{{- end }}
{{- $_ := set $.Release $key $owner }}
{{- end }}
{{- end }}

{{/* Name of the headless Service that provides a DNS name for each node. */}}
{{- define "kontiki.nodes" -}}
{{ include "kontiki.name" . }}-nodes
{{- end }}

{{/* DNS suffix of the nodes. Resolved through the pod's search list, so it works with any cluster
domain. */}}
{{- define "kontiki.domain" -}}
{{ include "kontiki.nodes" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{/* Host names under which browsers may use the console: those of the Services.
NAME.NAMESPACE is left out, because it can be a public domain, such as kontiki.dev. */}}
{{- define "kontiki.console.hosts" -}}
{{- $name := include "kontiki.name" . }}
{{- $hosts := list $name }}
{{- range list (printf "%s.%s.svc" $name .Release.Namespace) (printf "*.%s" (include "kontiki.domain" .)) }}
{{- $hosts = concat $hosts (list . (printf "%s.cluster.local" .)) }}
{{- end }}
{{- join "," $hosts }}
{{- end }}

{{/* Labels that all objects and pods of this Kontiki cluster have. */}}
{{- define "kontiki.instance" -}}
app.kubernetes.io/name: {{ include "kontiki.application" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selector labels. They must never change, because selectors and volume claim templates are
immutable. */}}
{{- define "kontiki.selector" -}}
{{ include "kontiki.instance" . }}
app.kubernetes.io/component: node
{{- end }}

{{/* Labels for all objects except the node pods, which would otherwise restart with every chart
version. */}}
{{- define "kontiki.labels" -}}
{{ include "kontiki.instance" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "kontiki.image" -}}
{{- $image := .Values.image -}}
{{- if $image.digest -}}
{{ $image.repository }}@{{ $image.digest }}
{{- else -}}
{{ $image.repository }}:{{ $image.tag | default .Chart.AppVersion }}
{{- end -}}
{{- end }}

{{/* Policy for plaintext connections. */}}
{{- define "kontiki.tls.plain" -}}
{{ ternary .Values.tls.plainText "only" .Values.tls.enabled }}
{{- end }}

{{/* Whether the access Secret is mounted: credentials for the `kontiki` CLI, and the secret that
authenticates peers. Also mounted with TLS alone, so that a rolling restart can enable
authentication later. */}}
{{- define "kontiki.access.mounted" -}}
{{ if or .Values.access.enabled .Values.tls.enabled }}yes{{ end }}
{{- end }}

{{- define "kontiki.tls.secret" -}}
{{ .Values.tls.secretName | default (printf "%s-tls" (include "kontiki.name" .)) }}
{{- end }}

{{/* The Secret whose ca.crt has the trusted CAs. */}}
{{- define "kontiki.tls.caSecret" -}}
{{ .Values.tls.caSecretName | default (include "kontiki.tls.secret" .) }}
{{- end }}

{{- define "kontiki.access.secret" -}}
{{ .Values.access.secretName | default (printf "%s-access" (include "kontiki.name" .)) }}
{{- end }}

{{/* The Secret whose entry `token` permits scraping the metrics of nodes and links. */}}
{{- define "kontiki.metrics.secret" -}}
{{ .Values.monitoring.secretName | default (printf "%s-metrics" (include "kontiki.name" .)) }}
{{- end }}
