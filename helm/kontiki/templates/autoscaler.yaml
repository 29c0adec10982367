{{- include "kontiki.autoscaling.check" . }}
{{- if include "kontiki.autoscaling" . }}
{{- $name := include "kontiki.name" . }}
{{- $values := .Values.autoscaling }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: StatefulSet
    name: {{ $name }}
  minReplicas: {{ int .Values.replicas }}
  maxReplicas: {{ int $values.maxReplicas }}
  metrics:
    {{- with $values.metrics }}
    {{- toYaml . | nindent 4 }}
    {{- else }}
    # Not a percentage of the CPU request, whose default any load exceeds.
    - type: Resource
      resource:
        name: cpu
        target:
          type: AverageValue
          averageValue: {{ required "set autoscaling.cpuPerNode or autoscaling.metrics" $values.cpuPerNode | quote }}
    {{- end }}
  behavior:
    # Stopping a pod does not move its data, and added nodes can hold a majority of a shard's voters.
    scaleDown:
      selectPolicy: Disabled
    # A new node takes load only after it has copied replicas, which itself costs CPU time.
    scaleUp:
      stabilizationWindowSeconds: 600
      policies:
        - {type: Pods, value: 1, periodSeconds: 1800}
{{- end }}
