{{/* Base name of all objects. At most 52 characters: a StatefulSet appends 11 to form a label
value, which is limited to 63. */}}
{{- define "kontiki.name" -}}
{{- $name := .Release.Name -}}
{{- if not (contains "kontiki" $name) }}{{ $name = printf "%s-kontiki" $name }}{{ end -}}
{{- .Values.fullnameOverride | default $name | trunc 52 | trimSuffix "-" -}}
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

{{/* Host names under which browsers may use the console: those of the Services, and those in the
settings. NAME.NAMESPACE is left out, because it can be a public domain, such as kontiki.dev. */}}
{{- define "kontiki.console.hosts" -}}
{{- $name := include "kontiki.name" . }}
{{- $hosts := list $name }}
{{- range list (printf "%s.%s.svc" $name .Release.Namespace) (printf "*.%s" (include "kontiki.domain" .)) }}
{{- $hosts = concat $hosts (list . (printf "%s.cluster.local" .)) }}
{{- end }}
{{- append $hosts (get .Values.settings "console.allowed_hosts") | compact | join "," }}
{{- end }}

{{/* Selector labels. They must never change, because selectors and volume claim templates are
immutable. */}}
{{- define "kontiki.selector" -}}
app.kubernetes.io/name: kontiki
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: node
{{- end }}

{{/* Labels for all objects except the node pods, which would otherwise restart with every chart
version. */}}
{{- define "kontiki.labels" -}}
app.kubernetes.io/name: kontiki
app.kubernetes.io/instance: {{ .Release.Name }}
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

{{/* Policy for plaintext connections. Needs a default, because tls.plainText is unset after
--reuse-values from an older release. */}}
{{- define "kontiki.tls.plain" -}}
{{ ternary (.Values.tls.plainText | default "refused") "only" .Values.tls.enabled }}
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

{{- define "kontiki.access.secret" -}}
{{ .Values.access.secretName | default (printf "%s-access" (include "kontiki.name" .)) }}
{{- end }}
