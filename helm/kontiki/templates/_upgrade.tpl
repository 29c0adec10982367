{{/* Values that an upgrade cannot change, or can change only in steps. Recorded in an annotation on
the StatefulSet. */}}
{{- define "kontiki.fixed" -}}
persistence.size: {{ .Values.persistence.size | quote }}
persistence.storageClass: {{ .Values.persistence.storageClass | default "" | quote }}
tls.plainText: {{ include "kontiki.tls.plain" . | quote }}
access.enabled: {{ .Values.access.enabled | quote }}
{{- end }}

{{/* Fails an upgrade that changes these values in an unsupported way, before any object is
modified. */}}
{{- define "kontiki.check" -}}
{{- $name := include "kontiki.name" . }}
{{- $found := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $old := dig "metadata" "annotations" "kontiki/fixed" "{}" $found | fromJson }}
{{- $new := include "kontiki.fixed" . | fromYaml }}
{{- $why := "see docs/operate/kubernetes.md for the procedure" }}
{{- range $key, $value := $new }}
{{- $before := get $old $key }}
{{- if and (hasKey $old $key) (ne $before $value) }}
{{- if hasPrefix "persistence." $key }}
{{- fail (printf "an upgrade cannot change %s from %q to %q: %s" $key $before $value $why) }}
{{- end }}
{{- $steps := dict "only" 1 "preferred" 2 "accepted" 3 "refused" 4 }}
{{- $to := get $steps (get $new "tls.plainText") }}
{{- $from := get $steps (get $old "tls.plainText") | default $to }}
{{- if gt (sub (max $from $to) (min $from $to)) 1 }}
{{- fail (printf "a single upgrade cannot change the plaintext policy (tls.enabled, tls.plainText) from %q to %q: %s" (get $old "tls.plainText") (get $new "tls.plainText") $why) }}
{{- end }}
{{- if and (eq 1 (min $from $to | int)) (or (eq (get $old "access.enabled") "true") $.Values.access.enabled) }}
{{- fail (printf "an upgrade cannot change %s from %q to %q if authentication is enabled and TLS is disabled, before or after the upgrade: %s" $key $before $value $why) }}
{{- end }}
{{- $status := $found.status | default dict }}
{{- if ne (get $status "currentRevision") (get $status "updateRevision") }}
{{- fail (printf "cannot change %s yet: the rolling restart from the previous upgrade is still in progress" $key) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Whether the StatefulSet exists, and was scaled to 0 for a full stop. */}}
{{- define "kontiki.stopped" -}}
{{- $name := include "kontiki.name" . }}
{{- if eq (dig "spec" "replicas" 1 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) | int) 0 }}yes{{ end }}
{{- end }}

{{/* Fails while nodes run that are too old for a rolling upgrade. The feature level needs no check:
every cluster that a chart has created began at level 3 or higher. */}}
{{- define "kontiki.checkRolling" -}}
{{- $name := include "kontiki.name" . }}
{{- $found := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if or (dig "spec" "replicas" 0 $found) (dig "status" "replicas" 0 $found) }}
{{- $containers := dig "spec" "template" "spec" "containers" list $found }}
{{- /* An unfinished rollout still has pods of an earlier template. */}}
{{- if ne (dig "status" "currentRevision" "" $found) (dig "status" "updateRevision" "" $found) }}
{{- range $index := until (dig "spec" "replicas" 0 $found | int) }}
{{- $pod := printf "%s-%d" $name $index }}
{{- with $ }}
{{- $containers = concat $containers (dig "spec" "containers" list (lookup "v1" "Pod" .Release.Namespace $pod)) }}
{{- end }}
{{- end }}
{{- end }}
{{- /* The chart's version also covers images with a digest or a tag of their own. */}}
{{- $versions := list (dig "metadata" "labels" "app.kubernetes.io/version" "" $found) }}
{{- range $containers }}
{{- if eq .name "kontiki" }}{{ $versions = append $versions (splitList ":" .image | last) }}{{ end }}
{{- end }}
{{- range $versions }}
{{- if regexMatch `^0\.[12]\.0$` . }}
{{- fail (printf "nodes run the chart or image of %s, but a rolling upgrade needs 0.3.0. Either upgrade to the chart and image of 0.3.0 first, or stop all nodes with `kubectl scale -n %s statefulset/%s --replicas=0`, wait until their pods are gone, and repeat this upgrade (see docs/operate/upgrade.md)" . $.Release.Namespace $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Number of replicas before this upgrade. 0 when installing, and with `helm template`. */}}
{{- define "kontiki.running" -}}
{{- $name := include "kontiki.name" . }}
{{- dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) | int }}
{{- end }}

{{/* Like kontiki.running, but without the nodes that an unfinished scale-out has added. */}}
{{- define "kontiki.scaledFrom" -}}
{{- $record := printf "%s-scale-out" (include "kontiki.name" .) }}
{{- $running := include "kontiki.running" . }}
{{- $from := dig "data" "from" 0 (lookup "v1" "ConfigMap" .Release.Namespace $record) | int }}
{{- min $running ($from | default $running) }}
{{- end }}

{{/* Whether this upgrade starts or continues a scale-out. */}}
{{- define "kontiki.scalingOut" -}}
{{- $from := include "kontiki.scaledFrom" . | int }}
{{- if and $from (lt $from (int .Values.replicas)) }}yes{{ end }}
{{- end }}

{{/* Whether a scale-in has failed, or Helm has stopped waiting for it. Its job then still exists. */}}
{{- define "kontiki.scaleInUnfinished" -}}
{{- $job := printf "%s-scale-in" (include "kontiki.name" .) }}
{{- if lookup "batch/v1" "Job" .Release.Namespace $job }}yes{{ end }}
{{- end }}

{{/* Like kontiki.job, but logs in whenever it has credentials: the running nodes may require a login
even if this revision does not. */}}
{{- define "kontiki.scaleJob" -}}
{{- $values := deepCopy .root.Values }}
{{- $_ := set $values.access "enabled" (not (empty (include "kontiki.access.mounted" .root))) }}
{{- $root := set (omit .root "Values") "Values" $values }}
{{- include "kontiki.job" (set (omit . "root") "root" $root) }}
{{- end }}
