{{/* Container ports for SQS, AMQP, the management API, KurrentDB and the schema registry. Only
KurrentDB advertises the addresses of nodes, and only to a client that dialed one; they default to
the pods' DNS names. */}}
{{- define "kontiki.gateways" -}}
sqs: 9324
amqp: {{ ternary 5671 5672 (eq (include "kontiki.tls.plain" .) "refused") }}
management: 15672
kurrentdb: 2113
registry: 8081
{{- end }}

{{/* Gateway ports for external clients. They are separate because the NetworkPolicy identifies
external traffic by port. */}}
{{- define "kontiki.gateways.outside" -}}
{{- $ports := dict "sqs" 9325 "amqp" 5673 "management" 15673 "kurrentdb" 2114 "registry" 8082 }}
{{- range .Values.external.protocols }}
{{ . }}: {{ get $ports . }}
{{- end }}
{{- end }}

{{/* Service ports for the gateways. Arguments: list ROOT NAMES PREFIX. During a migration to TLS,
both AMQP ports are exposed. */}}
{{- define "kontiki.gateways.service" -}}
{{- $root := index . 0 }}
{{- $prefix := index . 2 }}
{{- $ports := include "kontiki.gateways" $root | fromYaml }}
{{- range index . 1 }}
{{- if or (ne . "amqp") (ne (include "kontiki.tls.plain" $root) "refused") }}
- {name: {{ . }}, port: {{ get $ports . }}, protocol: TCP, targetPort: {{ $prefix }}{{ . }}}
{{- end }}
{{- if and (eq . "amqp") $root.Values.tls.enabled }}
- {name: amqps, port: 5671, protocol: TCP, targetPort: {{ $prefix }}amqp}
{{- end }}
{{- end }}
{{- end }}
