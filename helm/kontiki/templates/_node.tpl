{{/* Pod spec of a node. Must not depend on the number of replicas, or scaling would restart all
pods. */}}
{{- define "kontiki.node" -}}
{{- include "kontiki.pod" . }}
# stopWaitSeconds, plus server.stop_timeout_ms (30 s), plus a margin.
terminationGracePeriodSeconds: {{ add (int .Values.stopWaitSeconds) 60 }}
affinity:
  podAntiAffinity:
    {{- if eq .Values.scheduling.spread "required" }}
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {{- include "kontiki.selector" . | nindent 12 }}
    {{- else }}
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "kontiki.selector" . | nindent 14 }}
    {{- end }}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- include "kontiki.selector" . | nindent 8 }}
containers:
  - {{- include "kontiki.patched" (list (include "kontiki.server" . | fromYaml) .Values.containerSpec) | nindent 4 }}
volumes:
  - name: config
    {{- include "kontiki.configFile" "kontiki.toml" | nindent 4 }}
  {{- include "kontiki.secrets.volumes" . | nindent 2 }}
  {{- if .Values.access.enabled }}
  - {{- include "kontiki.metrics.volume" . | nindent 4 }}
  {{- end }}
  {{- with .Values.encryption.secretName }}
  - name: encryption
    secret:
      secretName: {{ . | quote }}
      defaultMode: 0440
      items:
        - key: keys
          path: keys
  {{- end }}
{{- end }}

{{- define "kontiki.server" -}}
{{- $scheme := ternary "HTTPS" "HTTP" .Values.tls.enabled -}}
{{- $own := printf "$(POD_NAME).%s" (include "kontiki.domain" .) -}}
name: kontiki
{{ include "kontiki.container" . }}
args: [server]
env:
  - name: POD_NAME
    valueFrom:
      fieldRef:
        fieldPath: metadata.name
  - name: KONTIKI_CONFIG
    value: /etc/kontiki/config/kontiki.toml
  - name: KONTIKI_NODE_NAME
    value: $(POD_NAME)
  - name: KONTIKI_PEER_ADVERTISE
    value: {{ $own }}:9641
  - name: KONTIKI_CLIENT_ADVERTISE
    value: {{ $own }}:9640
  - name: KONTIKI_INITIAL_MEMBERS
    valueFrom:
      configMapKeyRef:
        name: {{ include "kontiki.name" . }}
        key: members
  {{- with .Values.scheduling.zoneLabel }}
  - name: KONTIKI_RACK
    valueFrom:
      fieldRef:
        fieldPath: metadata.labels['{{ . }}']
  {{- end }}
  {{- if .Values.external.enabled }}
  - name: KONTIKI_LISTEN__OUTSIDE__ADVERTISE
    value: $(POD_NAME).{{ .Values.external.domain }}:{{ int .Values.external.port }}
  - name: KONTIKI_LISTEN__OUTSIDE_KAFKA__ADVERTISE
    value: $(POD_NAME).{{ .Values.external.domain }}:{{ int .Values.external.kafkaPort }}
  {{- if has "kurrentdb" .Values.external.protocols }}
  - name: KONTIKI_LISTEN__OUTSIDE_KURRENTDB__ADVERTISE
    value: $(POD_NAME).{{ .Values.external.domain }}:2113
  {{- end }}
  {{- end }}
  {{- if not (and (eq (include "kontiki.tls.plain" .) "refused") .Values.access.enabled) }}
  - name: KONTIKI_INSECURE
    value: "true"
  {{- end }}
  # Used by the CLI in `kubectl exec`.
  - name: KONTIKI_BOOTSTRAP
    value: {{ $own }}:9640
  {{- include "kontiki.client.env" . | nindent 2 }}
ports:
  - name: client
    containerPort: 9640
  - name: kafka
    containerPort: 9092
  {{- range $name, $port := include "kontiki.gateways" . | fromYaml }}
  - name: {{ $name }}
    containerPort: {{ $port }}
  {{- end }}
  - name: peer
    containerPort: 9641
  - name: page
    containerPort: 9642
  {{- if .Values.external.enabled }}
  - name: outside
    containerPort: {{ int .Values.external.port }}
  - name: outside-kafka
    containerPort: 9094
  {{- range $name, $port := include "kontiki.gateways.outside" . | fromYaml }}
  - name: out-{{ $name }}
    containerPort: {{ $port }}
  {{- end }}
  {{- end }}
# /livez responds from process start, even while a large data directory is being opened, and never
# depends on other nodes.
livenessProbe:
  httpGet:
    path: /livez
    port: page
    scheme: {{ $scheme }}
  initialDelaySeconds: 10
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet:
    path: /readyz
    port: page
    scheme: {{ $scheme }}
  periodSeconds: 3
  timeoutSeconds: 3
  failureThreshold: 2
lifecycle:
  preStop:
    exec:
      # If another node is down or catching up, stopping this node could cost a shard its quorum.
      # The command reports the problems that it waits on, and times out well before the grace
      # period ends. The node transfers its leaderships itself when it receives SIGTERM.
      # Uses loopback, because an uninstall deletes the nodes' DNS names first. A removed node has
      # closed its port and need not wait.
      command: [kontiki, cluster, health, --wait, "{{ int .Values.stopWaitSeconds }}s", --timeout, "5", "--bootstrap=127.0.0.1:9640", "--unless-closed=127.0.0.1:9640"
        {{- if .Values.tls.enabled }}, --tls-name={{ include "kontiki.name" . }}.{{ .Release.Namespace }}.svc{{ end }}]
resources: {{- toYaml .Values.resources | nindent 2 }}
volumeMounts:
  - name: data
    mountPath: /var/lib/kontiki
  - name: config
    mountPath: /etc/kontiki/config
    readOnly: true
  {{- include "kontiki.secrets.mounts" . | nindent 2 }}
  {{- if .Values.access.enabled }}
  - name: metrics-token
    mountPath: /etc/kontiki/metrics
    readOnly: true
  {{- end }}
  {{- if .Values.encryption.secretName }}
  - name: encryption
    mountPath: /etc/kontiki/encryption
    readOnly: true
  {{- end }}
{{- end }}
