{{/* Fails if a node would not start with these values. Unlike the check job, this also works with
Argo CD and `helm template`. */}}
{{- define "kontiki.checkStart" -}}
{{- $image := .Values.image }}
{{- if and (not $image.digest) (regexMatch `^0\.[1-3]\.0$` (toString $image.tag)) }}
{{- fail (printf "image.tag is %s, but this chart needs Kontiki %s: set image.tag in the same upgrade, or use `helm rollback` to return to an earlier version" $image.tag .Chart.AppVersion) }}
{{- end }}
{{- $settings := include "kontiki.settings.effective" . | fromYaml }}
{{- range $key, $value := $settings }}
{{- /* A variable or a flag can set a whole table. */}}
{{- $table := regexFind `^\s*\{.*` $value }}
{{- $deleted := regexFind `\b(certificate_administrators|(token_)?split_roles)\b` (print $key $table) }}
{{- $deleted = ternary $deleted "" (regexMatch `^(access\b|certificate_)` $key) }}
{{- if regexMatch `^amqp\b` $key }}{{ $deleted = regexFind `\blinger_ms\b` (print $key $table) }}{{ end }}
{{- if $deleted }}
{{- fail (printf "the setting %s no longer exists: remove it from `settings` or `containerSpec` in the same upgrade, and not earlier. If you reuse values, set it to null (see CHANGELOG.md)" (ternary $key (printf "%s in %s" $deleted $key) (empty $table))) }}
{{- end }}
{{- end }}
{{- $isProtected := and (eq (get $settings "access.enabled") "true") (get $settings "tls.certificate_file") (has (get $settings "tls.plain_text") (list "" "refused")) }}
{{- if not (or $isProtected (eq (get $settings "insecure") "true")) }}
{{- fail "the nodes would not start, because their ports would be open without TLS or logins: in the same upgrade, remove access.enabled, tls.* and KONTIKI_INSECURE from `settings` and `containerSpec`, and use the chart's values access.enabled, tls.enabled and tls.plainText instead" }}
{{- end }}
{{- end }}

{{/* The settings of a node as texts by key: those of its file, overridden by its variables and then
its flags. Other variables and flags have keys without a dot, such as `insecure`. A value from a
Secret or a ConfigMap is unknown: it keeps the earlier value, or else counts as "true". */}}
{{- define "kontiki.settings.effective" -}}
{{- $all := dict }}
{{- range include "kontiki.settings" . | trim | splitList "\n" }}
{{- $pair := splitn " = " 2 . }}
{{- $_ := set $all $pair._0 (trimAll `"` $pair._1) }}
{{- end }}
{{- $node := include "kontiki.patched" (list (include "kontiki.server" . | fromYaml) .Values.containerSpec) | fromYaml }}
{{- range $node.env }}
{{- if hasPrefix "KONTIKI_" .name }}
{{- $key := trimPrefix "KONTIKI_" .name | lower | replace "__" "." }}
{{- $_ := set $all $key (.value | default (get $all $key) | default "true" | toString) }}
{{- end }}
{{- end }}
{{- range concat ($node.command | default list) ($node.args | default list) }}
{{- $pair := toString . | trimPrefix "--set=" | splitn "=" 2 }}
{{- $key := ternary (trimPrefix "--" $pair._0 | replace "-" "_") (trim $pair._0) (hasPrefix "--" $pair._0) }}
{{- $_ := set $all $key ($pair._1 | default "true" | trimAll `" `) }}
{{- end }}
{{- toYaml $all }}
{{- end }}
