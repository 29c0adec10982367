{{/* Whether the release has an autoscaler. */}}
{{- define "kontiki.autoscaling" -}}
{{ if .Values.autoscaling.enabled }}yes{{ end }}
{{- end }}

{{/* Number of nodes of this revision, including those that the autoscaler has added.

Under Helm, the StatefulSet repeats this number instead of omitting it: an upgrade or rollback that
removes the field resets it to 1. The autoscaler's status has the number while the StatefulSet is
deleted to enlarge its volumes. */}}
{{- define "kontiki.size" -}}
{{- $size := 0 }}
{{- if include "kontiki.autoscaling" . }}
{{- $name := include "kontiki.name" . }}
{{- $status := (lookup "autoscaling/v2" "HorizontalPodAutoscaler" .Release.Namespace $name).status | default dict }}
{{- $size = include "kontiki.running" . | int | default (max $status.currentReplicas $status.desiredReplicas) }}
{{- end }}
{{- max $size .Values.replicas }}
{{- end }}

{{/* Largest number of nodes that this revision can have. */}}
{{- define "kontiki.sizeMax" -}}
{{ if include "kontiki.autoscaling" . }}{{ int .Values.autoscaling.maxReplicas }}{{ else }}{{ int .Values.replicas }}{{ end }}
{{- end }}

{{/* Whether the StatefulSet has no `replicas`. */}}
{{- define "kontiki.omitsSize" -}}
{{ if and (include "kontiki.autoscaling" .) .Values.autoscaling.omitReplicas }}yes{{ end }}
{{- end }}

{{/* Fails if Kubernetes could stop nodes that hold data. */}}
{{- define "kontiki.autoscaling.check" -}}
{{- $name := include "kontiki.name" . }}
{{- $found := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $size := include "kontiki.size" . | int }}
{{- if include "kontiki.autoscaling" . }}
{{- $values := .Values.autoscaling }}
{{- if semverCompare "<1.23-0" .Capabilities.KubeVersion.Version }}
{{- fail "autoscaling requires Kubernetes 1.23 or later" }}
{{- end }}
{{- if lt (int .Values.replicas) 3 }}
{{- fail "autoscaling requires at least 3 replicas" }}
{{- end }}
{{- /* An autoscaler enforces its maximum even if scaling down is disabled. */}}
{{- if lt (int $values.maxReplicas) $size }}
{{- fail (printf "autoscaling.maxReplicas must be at least the number of nodes, %d: to scale down, see docs/operate/kubernetes.md" $size) }}
{{- end }}
{{- if and $found $values.omitReplicas }}
{{- fail "autoscaling.omitReplicas must be false in `helm upgrade`, which could otherwise stop all nodes but one" }}
{{- end }}
{{- /* A template cannot tell `helm install` from `helm template`, and no default is safe for both. */}}
{{- if not (or $found (kindIs "bool" $values.omitReplicas)) }}
{{- fail "set autoscaling.omitReplicas: false with Helm or Flux, true with Argo CD or `helm template` (see docs/operate/kubernetes.md)" }}
{{- end }}
{{- else if and (dig "metadata" "annotations" "kontiki/autoscaled" "" $found) (gt (include "kontiki.running" . | int) $size) }}
{{- /* Helm deletes the autoscaler only after the scale-in job, during which it could add nodes. */}}
{{- if lookup "autoscaling/v2" "HorizontalPodAutoscaler" .Release.Namespace $name }}
{{- fail (printf "turning autoscaling off would scale down from %s to %d nodes: raise replicas, or first run `kubectl delete hpa -n %s %s`" (include "kontiki.running" .) $size .Release.Namespace $name) }}
{{- end }}
{{- end }}
{{- end }}
