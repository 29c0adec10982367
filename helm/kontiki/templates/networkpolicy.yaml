{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "kontiki.name" . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "kontiki.selector" . | nindent 6 }}
  {{- if .Values.networkPolicy.restrictEgress }}
  policyTypes: [Ingress, Egress]
  egress:
    - to:
        - podSelector:
            matchLabels: {{- include "kontiki.selector" . | nindent 14 }}
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
    # A policy applies to the port of the pod, not of the Service. OpenShift's DNS pods use 5353.
    - ports:
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
      to:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: openshift-dns
    {{- with .Values.networkPolicy.monitoring }}
    - to: {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with .Values.networkPolicy.egress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- else }}
  policyTypes: [Ingress]
  {{- end }}
  ingress:
    - ports:
        - port: 9641
          protocol: TCP
      from:
        - podSelector:
            matchLabels: {{- include "kontiki.selector" . | nindent 14 }}
    - ports:
        {{- /* Allow both AMQP ports: during a migration to TLS, a pod may listen on either. */}}
        {{- range list 9640 9642 9092 9324 5671 5672 15672 2113 8081 }}
        - port: {{ . }}
          protocol: TCP
        {{- end }}
      {{- with .Values.networkPolicy.clients }}
      from:
        # The chart's own pods: nodes, jobs, tests.
        - podSelector:
            matchLabels: {{- include "kontiki.instance" $ | nindent 14 }}
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - ports:
        - port: 9642
          protocol: TCP
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- if .Values.external.enabled }}
    - ports:
        - port: {{ int .Values.external.port }}
          protocol: TCP
        - port: 9094
          protocol: TCP
        {{- range include "kontiki.gateways.outside" . | fromYaml }}
        - port: {{ . }}
          protocol: TCP
        {{- end }}
    {{- end }}
{{- end }}
