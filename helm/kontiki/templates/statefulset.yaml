{{- include "kontiki.checkStart" . }}
{{- include "kontiki.checkRolling" . }}
{{- include "kontiki.check" . }}
{{- include "kontiki.checkPeers" . }}
{{- include "kontiki.unique" . }}
{{- $name := include "kontiki.name" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
  annotations:
    kontiki/fixed: {{ include "kontiki.fixed" . | fromYaml | toJson | quote }}
    {{- if include "kontiki.autoscaling" . }}
    kontiki/autoscaled: "true"
    {{- end }}
spec:
  {{- if not (include "kontiki.omitsSize" .) }}
  replicas: {{ include "kontiki.size" . }}
  {{- end }}
  serviceName: {{ include "kontiki.nodes" . }}
  # OrderedReady would deadlock: the first node needs its peers to become ready, and after a full
  # stop, all of them.
  podManagementPolicy: Parallel
  {{- if .Values.persistence.deleteWithRelease }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Delete
    # Keep the volumes: `kubectl scale` does not move data off the nodes that it stops.
    whenScaled: Retain
  {{- end }}
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels: {{- include "kontiki.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "kontiki.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kontiki/config: |
          {{- include "kontiki.settings" . | trim | nindent 10 }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- $pod := include "kontiki.node" . | fromYaml }}
      {{- include "kontiki.patched" (list $pod .Values.podSpec) | nindent 6 }}
  volumeClaimTemplates:
    # Kubernetes adds these two fields, and Argo CD would report them as drift.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- if kindIs "string" .Values.persistence.storageClass }}
        storageClassName: {{ .Values.persistence.storageClass | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
