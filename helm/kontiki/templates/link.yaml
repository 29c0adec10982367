{{- $link := .Values.link }}
{{- if $link.enabled }}
{{- $file := required "link.enabled requires link.file: pass --set-file link.file=links.toml" $link.file }}
{{- $name := printf "%s-link" (include "kontiki.name" .) }}
{{- $selector := set (include "kontiki.instance" . | fromYaml) "app.kubernetes.io/component" "link" }}
{{- /* One directory has the file and its secrets, so that the file can use relative paths. */}}
{{- $sources := list (include "kontiki.configFile" "links.toml" | fromYaml) }}
{{- with $link.secretName }}
{{- $sources = append $sources (dict "secret" (dict "name" .)) }}
{{- end }}
{{- $pod := dict
  "restartPolicy" "Always"
  "terminationGracePeriodSeconds" 60
  "volumes" (list (dict "name" "link" "projected" (dict "defaultMode" 0440 "sources" $sources)) (include "kontiki.metrics.volume" . | fromYaml))
}}
{{- $any := ternary "[::]" "0.0.0.0" (not (empty (include "kontiki.ipv6" .))) }}
{{- /* Also without access.enabled, because a link that logs in to another cluster requires it. */}}
{{- $variables := dict "KONTIKI_LINK_LISTEN" (printf "%s:9690" $any) "KONTIKI_LINK_METRICS_TOKEN_FILE" "/etc/kontiki/metrics/token" }}
{{- if .Values.tls.enabled }}
{{- $_ := set $variables "KONTIKI_LINK_LISTEN_CERT" "/etc/kontiki/tls/tls.crt" }}
{{- $_ := set $variables "KONTIKI_LINK_LISTEN_KEY" "/etc/kontiki/tls/tls.key" }}
{{- else }}
{{- $_ := set $variables "KONTIKI_INSECURE" "true" }}
{{- end }}
{{- $env := list }}
{{- range $name, $value := $variables }}
{{- $env = append $env (dict "name" $name "value" $value) }}
{{- end }}
{{- $scheme := ternary "HTTPS" "HTTP" .Values.tls.enabled }}
{{- $container := dict
  "env" $env
  "ports" (list (dict "name" "metrics" "containerPort" 9690))
  "livenessProbe" (dict "httpGet" (dict "path" "/livez" "port" "metrics" "scheme" $scheme) "timeoutSeconds" 5)
  "volumeMounts" (list
    (dict "name" "link" "mountPath" "/etc/kontiki/link" "readOnly" true)
    (dict "name" "metrics-token" "mountPath" "/etc/kontiki/metrics" "readOnly" true)
  )
}}
{{- /* The apply job may create the link's topics, and `helm --wait` runs it only once all is ready. */}}
{{- if not .Values.apply.enabled }}
{{- $_ := set $container "readinessProbe" (dict "httpGet" (dict "path" "/status?ready" "port" "metrics" "scheme" $scheme) "periodSeconds" 3 "timeoutSeconds" 3) }}
{{- end }}
{{- with $link.envSecretName }}
{{- $_ := set $container "envFrom" (list (dict "secretRef" (dict "name" .))) }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
spec:
  {{- /* A link would create queues in the empty cluster, which then refuses the restore. */}}
  replicas: {{ if include "kontiki.restoring" . }}0{{ else }}{{ int $link.replicas }}{{ end }}
  # The old pod runs until the new one has had no problem for this long.
  minReadySeconds: 15
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- include "kontiki.patched" (list dict .Values.podLabels $selector) | nindent 8 }}
      annotations: {{- include "kontiki.patched" (list dict .Values.podAnnotations (dict "kontiki/config" $file)) | nindent 8 }}
    spec:
      {{- include "kontiki.commands" (dict
        "root" .
        "containers" (list (dict "name" "link" "args" (list "link" "run" "/etc/kontiki/link/links.toml")))
        "podSpec" (list $pod $link.podSpec)
        "containerSpec" (list $container (pick $link "resources") $link.containerSpec)
      ) | nindent 6 }}
{{- end }}
