{{- $name := include "kontiki.name" . }}
{{- $gateways := include "kontiki.gateways" . | fromYaml | keys | sortAlpha }}
# Client Service. Any node can serve any client.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with include "kontiki.ipFamilies" $ }}{{ trim . | nindent 2 }}{{ end }}
  type: {{ .Values.service.type }}
  selector: {{- include "kontiki.selector" . | nindent 4 }}
  ports:
    - name: client
      port: 9640
      protocol: TCP
      targetPort: client
    - name: kafka
      port: 9092
      protocol: TCP
      targetPort: kafka
    {{- include "kontiki.gateways.service" (list . $gateways "") | trim | nindent 4 }}
    - name: page
      port: 9642
      protocol: TCP
      targetPort: page
---
# Headless Service that provides a DNS name for each node. Nodes must resolve each other before any
# of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kontiki.nodes" . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "kontiki.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  {{- with include "kontiki.ipFamilies" $ }}{{ trim . | nindent 2 }}{{ end }}
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "kontiki.selector" . | nindent 4 }}
  ports:
    - name: client
      port: 9640
      protocol: TCP
      targetPort: client
    - name: kafka
      port: 9092
      protocol: TCP
      targetPort: kafka
    {{- include "kontiki.gateways.service" (list . $gateways "") | trim | nindent 4 }}
    - name: peer
      port: 9641
      protocol: TCP
      targetPort: peer
    - name: page
      port: 9642
      protocol: TCP
      targetPort: page
{{- if .Values.external.enabled }}
{{- range $i := until (include "kontiki.sizeMax" . | int) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $i }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" $ | nindent 4 }}
  annotations:
    external-dns.alpha.kubernetes.io/hostname: {{ $name }}-{{ $i }}.{{ $.Values.external.domain }}
    {{- with $.Values.external.annotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- with include "kontiki.ipFamilies" $ }}{{ trim . | nindent 2 }}{{ end }}
  type: {{ $.Values.external.type }}
  {{- if eq $.Values.external.type "LoadBalancer" }}
  externalTrafficPolicy: Local
  {{- end }}
  selector:
    {{- include "kontiki.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $i }}
  ports:
    - name: client
      port: {{ int $.Values.external.port }}
      protocol: TCP
      targetPort: outside
    - name: kafka
      port: {{ int $.Values.external.kafkaPort }}
      protocol: TCP
      targetPort: outside-kafka
    {{- include "kontiki.gateways.service" (list $ $.Values.external.protocols "out-") | trim | nindent 4 }}
{{- end }}
{{- end }}
