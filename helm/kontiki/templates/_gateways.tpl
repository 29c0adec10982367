{{/* Container ports for SQS, AMQP, the management API, KurrentDB and the schema registry. Only
KurrentDB advertises the addresses of nodes, and only to a client that dialed one; they default to
the pods' DNS names. A node starts without a gateway whose port is external.port. */}}
{{- define "kontiki.gateways" -}}
{{- $amqp := ternary 5671 5672 (eq (include "kontiki.tls.plain" .) "refused") }}
{{- $external := .Values.external }}
{{- range $name, $port := dict "sqs" 9324 "amqp" $amqp "management" 15672 "kurrentdb" 2113 "registry" 8081 }}
{{- if not (and $external.enabled (eq $port (int $external.port))) }}
{{ $name }}: {{ $port }}
{{- else if has $name $external.protocols }}
{{- fail (printf "external.port %d is also the port of %s in external.protocols: choose another port" $port $name) }}
{{- end }}
{{- end }}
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
