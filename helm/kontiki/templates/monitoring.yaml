{{- $name := include "kontiki.name" . }}
{{- if .Values.monitoring.enabled }}
{{- /* The labels `namespace` and `service` identify this release in Prometheus. The Prometheus
Operator gives both to the nodes. */}}
{{- $service := include "kontiki.nodes" . }}
{{- $runbooks := .Values.monitoring.runbookUrl | default "" | trimSuffix "/" }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "kontiki.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "kontiki.instance" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: page
      path: /metrics
      relabelings:
        # The alert rules expect this job name.
        - {action: replace, targetLabel: job, replacement: kontiki}
        # The default is the pod's IP address, which changes when the pod is replaced.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      # Nodes report their peers by id.
      metricRelabelings:
        {{- range until (include "kontiki.sizeMax" . | int) }}
        - {action: replace, sourceLabels: [node], regex: "{{ add1 . }}", targetLabel: peer_pod, replacement: "{{ $name }}-{{ . }}"}
        {{- end }}
      {{- include "kontiki.scrape" (list . .Values.access.enabled) | trim | nindent 6 }}
{{- if .Values.link.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}-link
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "kontiki.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "kontiki.instance" . | nindent 6 }}
      app.kubernetes.io/component: link
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        - {action: replace, targetLabel: job, replacement: kontiki-link}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        # No Service selects a link, but the release's alerts and dashboards select by this label.
        - {action: replace, targetLabel: service, replacement: {{ $service | quote }}}
      {{- include "kontiki.scrape" (list . true) | trim | nindent 6 }}
{{- end }}
{{- /* Alert rules and dashboards, if they are packaged with the chart. */}}
{{- range $path, $_ := .Files.Glob "rules/*.yml" }}
{{- /* Prometheus evaluates the rules of every release, so each copy selects only its own series. */}}
{{- $text := $.Files.Get $path }}
{{- if $runbooks }}
{{- $text = replace "runbook_page: docs/runbooks/" (print "runbook_url: " $runbooks "/") $text }}
{{- end }}
{{- $spec := fromYaml $text }}
{{- $scoped := printf "${1}{namespace=%q, service=%q, ${2}}" $.Release.Namespace $service }}
{{- range $spec.groups }}
{{- range .rules }}
{{- $_ := set . "expr" (regexReplaceAll `\b(kontiki_\w+|up)\b(?:\{([^}]*)\})?` .expr $scoped | replace ", }" "}") }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}-{{ base $path | trimSuffix ".yml" }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "kontiki.labels" $ | nindent 4 }}
    {{- with $.Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- toYaml $spec | nindent 2 }}
{{- end }}
{{- range $path, $_ := .Files.Glob "dashboards/*.json" }}
{{- $text := $.Files.Get $path }}
{{- if $runbooks }}
{{- /* A panel's description names its runbook. */}}
{{- $board := fromJson $text }}
{{- range $panel := $board.panels }}
{{- with regexFind `docs/runbooks/\S+\.md` ($panel.description | default "") }}
{{- $link := dict "title" "Runbook" "url" (print $runbooks "/" (base .)) "targetBlank" true }}
{{- $_ := set $panel "links" (list $link) }}
{{- end }}
{{- end }}
{{- $text = toJson $board }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-{{ base $path | trimSuffix ".json" }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "kontiki.labels" $ | nindent 4 }}
    grafana_dashboard: "1"
    {{- with $.Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
data:
  {{ base $path }}: {{ toJson $text }}
{{- end }}
{{- end }}

{{- /* How Prometheus connects to an endpoint. Arguments: list ROOT NEEDS_TOKEN. */}}
{{- define "kontiki.scrape" -}}
{{- $root := first . }}
{{- if last . }}
authorization:
  credentials:
    name: {{ include "kontiki.metrics.secret" $root | quote }}
    key: token
{{- end }}
{{- if $root.Values.tls.enabled }}
scheme: https
tlsConfig:
  serverName: {{ include "kontiki.name" $root }}.{{ $root.Release.Namespace }}.svc
  ca:
    secret:
      name: {{ include "kontiki.tls.caSecret" $root | quote }}
      key: ca.crt
{{- end }}
{{- end }}
