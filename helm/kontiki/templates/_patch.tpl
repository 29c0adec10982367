{{/* Applies overrides to a map, and returns it as YAML. Arguments: list BASE CHANGES... Top-level
lists are concatenated, maps are merged, null removes a field, and other values are replaced. */}}
{{- define "kontiki.patched" -}}
{{- $base := first . }}
{{- range rest . }}
{{- $changes := deepCopy (. | default dict) }}
{{- range $key, $value := $changes }}
{{- if kindIs "slice" $value }}
{{- $_ := set $changes $key (concat (get $base $key | default list) $value) }}
{{- end }}
{{- end }}
{{- include "kontiki.merge" (list $base $changes) }}
{{- end }}
{{- toYaml $base }}
{{- end }}

{{/* Merges a map into another, in place. Arguments: list BASE CHANGES. Unlike Helm's merge
functions, it treats false, 0 and "" as values. */}}
{{- define "kontiki.merge" -}}
{{- $base := first . }}
{{- range $key, $value := last . }}
{{- if kindIs "invalid" $value }}
{{- $_ := unset $base $key }}
{{- else if and (kindIs "map" $value) (kindIs "map" (get $base $key)) }}
{{- include "kontiki.merge" (list (get $base $key) $value) }}
{{- else }}
{{- $_ := set $base $key $value }}
{{- end }}
{{- end }}
{{- end }}
