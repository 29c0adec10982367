{{/* The ports of SQS, AMQP and the management API in a node. Their clients are never told the addresses
of other nodes, so one listener serves all who reach it. */}}
{{- define "kontiki.gateways" -}}
sqs: 9324
amqp: {{ ternary 5671 5672 (eq (include "kontiki.tls.plain" .) "refused") }}
management: 15672
{{- end }}

{{/* Those for clients outside, which the network policy tells apart by port. */}}
{{- define "kontiki.gateways.outside" -}}
{{- $ports := dict "sqs" 9325 "amqp" 5673 "management" 15673 }}
{{- range .Values.external.protocols }}
{{ . }}: {{ get $ports . }}
{{- end }}
{{- end }}

{{/* The ports of a Service that lead to them: list ROOT NAMES PREFIX. While a release is changed over to
TLS, AMQP has both of its ports. */}}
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
