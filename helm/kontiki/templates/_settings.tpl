{{/* Contents of kontiki.toml: the chart's settings, overridden by .Values.settings. After scaling 5
-> 3 -> 5, the last two nodes have their old ids and volumes; cluster.rejoin lets them rejoin. Kafka
clients connect to the advertised address, so the loopback listener, which `kubectl port-forward`
reaches, advertises localhost. */}}
{{- define "kontiki.settings" -}}
{{- $settings := dict
  "node.data_dir" "/var/lib/kontiki"
  "node.client_listen" "0.0.0.0:9640"
  "node.peer_listen" "0.0.0.0:9641"
  "node.http_listen" "0.0.0.0:9642"
  "listen.forwarded.protocol" "kafka"
  "listen.forwarded.address" "127.0.0.1:9093"
  "listen.forwarded.advertise" "localhost:9092"
  "cluster.rejoin" true
}}
{{- if .Values.tls.enabled }}
{{- $_ := set $settings "tls.certificate_file" "/etc/kontiki/tls/tls.crt" }}
{{- $_ := set $settings "tls.key_file" "/etc/kontiki/tls/tls.key" }}
{{- $_ := set $settings "tls.authority_file" "/etc/kontiki/tls/ca.crt" }}
{{- end }}
{{- if has (include "kontiki.tls.plain" .) (list "preferred" "accepted") }}
{{- $_ := set $settings "tls.plain_text" (include "kontiki.tls.plain" .) }}
{{- end }}
{{- if include "kontiki.access.mounted" . }}
{{- $_ := set $settings "access.peer_secret_file" "/etc/kontiki/access/peer-secret" }}
{{- end }}
{{- if .Values.access.enabled }}
{{- $_ := set $settings "access.enabled" true }}
{{- $_ := set $settings "access.administrator_file" "/etc/kontiki/access/administrator" }}
{{- end }}
{{- if .Values.external.enabled }}
{{- $_ := set $settings "listen.outside.address" (printf "0.0.0.0:%d" (int .Values.external.port)) }}
{{- $_ := set $settings "listen.outside_kafka.protocol" "kafka" }}
{{- $_ := set $settings "listen.outside_kafka.address" "0.0.0.0:9094" }}
{{- range $name, $port := include "kontiki.gateways.outside" . | fromYaml }}
{{- $_ := set $settings (printf "listen.outside_%s.protocol" $name) $name }}
{{- $_ := set $settings (printf "listen.outside_%s.address" $name) (printf "0.0.0.0:%d" (int $port)) }}
{{- end }}
{{- end }}
{{- range $key, $value := merge (deepCopy .Values.settings) $settings }}
{{- if kindIs "string" $value }}
{{ $key }} = {{ $value | toJson }}
{{- else if and (kindIs "float64" $value) (eq (floor $value) $value) }}
{{ $key }} = {{ int64 $value }}
{{- else }}
{{ $key }} = {{ $value }}
{{- end }}
{{- end }}
{{- end }}
