{{/* Whether pods may have IPv6 addresses. Nodes then listen on [::], which also accepts IPv4. It is
not the default, because it fails on hosts whose kernel has IPv6 disabled. */}}
{{- define "kontiki.ipv6" -}}
{{- $dual := hasSuffix "DualStack" (.Values.ipFamilyPolicy | default "") }}
{{- if or $dual (has "IPv6" (.Values.ipFamilies | default list)) }}yes{{ end }}
{{- end }}

{{/* IP family fields of a Service's spec. */}}
{{- define "kontiki.ipFamilies" -}}
{{- $families := .Values.ipFamilies | default list }}
{{- with $families }}
ipFamilies: {{ toJson . }}
{{- end }}
{{- with .Values.ipFamilyPolicy | default (ternary "RequireDualStack" "" (gt (len $families) 1)) }}
ipFamilyPolicy: {{ . }}
{{- end }}
{{- end }}
