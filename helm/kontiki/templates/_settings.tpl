{{/* Contents of kontiki.toml: the chart's settings, overridden by .Values.settings. After scaling 5
-> 3 -> 5, the last two nodes have their old ids and volumes; cluster.rejoin lets them rejoin. Kafka
clients connect to the advertised address, so the loopback listener, which `kubectl port-forward`
reaches, advertises localhost. */}}
{{- define "kontiki.settings" -}}
{{- $any := ternary "[::]" "0.0.0.0" (not (empty (include "kontiki.ipv6" .))) }}
{{- $settings := dict
  "node.data_dir" "/var/lib/kontiki"
  "node.client_listen" (printf "%s:9640" $any)
  "node.peer_listen" (printf "%s:9641" $any)
  "node.http_listen" (printf "%s:9642" $any)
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
{{- $_ := set $settings "access.metrics_token_file" "/etc/kontiki/metrics/token" }}
{{- end }}
{{- if .Values.encryption.secretName }}
{{- $_ := set $settings "storage.key_file" "/etc/kontiki/encryption/keys" }}
{{- end }}
{{- if .Values.external.enabled }}
{{- $_ := set $settings "listen.outside.address" (printf "%s:%d" $any (int .Values.external.port)) }}
{{- $_ := set $settings "listen.outside_kafka.protocol" "kafka" }}
{{- $_ := set $settings "listen.outside_kafka.address" (printf "%s:9094" $any) }}
{{- range $name, $port := include "kontiki.gateways.outside" . | fromYaml }}
{{- $_ := set $settings (printf "listen.outside_%s.protocol" $name) $name }}
{{- $_ := set $settings (printf "listen.outside_%s.address" $name) (printf "%s:%d" $any (int $port)) }}
{{- end }}
{{- end }}
{{- $backup := .Values.backup }}
{{- if and $backup.enabled $backup.alertAfter }}
{{- $_ := set $settings "cluster.backup_age_ms_max" $backup.alertAfter }}
{{- end }}
{{- range $key, $value := .Values.settings }}
{{- include "kontiki.settings.add" (list $settings $key $value) }}
{{- end }}
{{- $hosts := get $settings "console.allowed_hosts" | default list | join "," }}
{{- $_ := set $settings "console.allowed_hosts" (list (include "kontiki.console.hosts" .) $hosts | compact | join ",") }}
{{- range $key, $value := $settings }}
{{ $key }} = {{ include "kontiki.toml" (list $key $value) }}
{{- end }}
{{- end }}

{{/* Adds a setting to a map of dotted keys. Arguments: list SETTINGS KEY VALUE. A table is added
key by key, because TOML cannot extend an inline table with the chart's own keys. */}}
{{- define "kontiki.settings.add" -}}
{{- $settings := index . 0 }}
{{- $key := index . 1 }}
{{- $value := index . 2 }}
{{- if kindIs "map" $value }}
{{- range $name, $inner := $value }}
{{- $part := ternary $name (toJson $name) (regexMatch "^[A-Za-z0-9_-]+$" $name) }}
{{- include "kontiki.settings.add" (list $settings (printf "%s.%s" $key $part) $inner) }}
{{- end }}
{{- else if not (kindIs "invalid" $value) }}
{{- $_ := set $settings $key $value }}
{{- end }}
{{- end }}

{{/* A scalar or a list of scalars in TOML. Arguments: list KEY VALUE. Helm reads every number in a
values file as a float, and would print large ones with an exponent. */}}
{{- define "kontiki.toml" -}}
{{- $key := first . }}
{{- $value := index . 1 }}
{{- if kindIs "slice" $value }}
{{- $items := list }}
{{- range $value }}
{{- $items = append $items (include "kontiki.toml" (list $key .)) }}
{{- end }}
{{- printf "[%s]" (join ", " $items) }}
{{- else if and (kindIs "float64" $value) (eq (floor $value) $value) }}
{{- /* The largest integer of TOML is rounded up to 2^63 as a float. */}}
{{- $largest := 9223372036854775807 }}
{{- if or (gt $value (float64 $largest)) (lt $value (float64 (sub 0 $largest))) }}
{{- fail (printf "settings: %s = %.0f is out of range: an integer must be at most %d in magnitude" $key $value $largest) }}
{{- end }}
{{- ternary $largest (int64 $value) (eq $value (float64 $largest)) }}
{{- else if kindIs "string" $value }}
{{- toJson $value }}
{{- else }}
{{- $value }}
{{- end }}
{{- end }}

{{/* The initial members, without the autoscaler's nodes: bootstrap waits for every member, and other
nodes join. */}}
{{- define "kontiki.members" -}}
{{- $members := list }}
{{- range $i := until (int .Values.replicas) }}
{{- $members = append $members (printf "%d=%s-%d.%s:9641" (add1 $i) (include "kontiki.name" $) $i (include "kontiki.domain" $)) }}
{{- end }}
{{- join "," $members }}
{{- end }}

{{/* A volume source with the pod's annotation kontiki/config as the named file. The settings thus
belong to a revision, and a pod that has not been replaced restarts with its own. */}}
{{- define "kontiki.configFile" -}}
downwardAPI:
  items:
    - path: {{ . }}
      fieldRef: {apiVersion: v1, fieldPath: "metadata.annotations['kontiki/config']"}
{{- end }}
