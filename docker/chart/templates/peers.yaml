# The peers are not part of the pod, so that scaling restarts no node.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "wolfscale.name" . | quote }}
  labels: {{- include "wolfscale.labels" . | nindent 4 }}
data:
  WOLFSCALE_PEERS: {{ include "wolfscale.peers" . | quote }}
