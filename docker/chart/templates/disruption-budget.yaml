apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "wolfscale.name" . | quote }}
  labels: {{- include "wolfscale.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "wolfscale.nodeLabels" . | nindent 6 }}
