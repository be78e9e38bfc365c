apiVersion: v1
kind: Service
metadata:
  name: {{ include "wolfscale.name" . | quote }}
  labels: {{- include "wolfscale.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ include "wolfscale.keyword" (list "service.type" .Values.service.type "ClusterIP" "NodePort" "LoadBalancer") }}
  selector: {{- include "wolfscale.nodeLabels" . | nindent 4 }}
  ports:
    - { name: mysql, port: {{ int .Values.service.port }}, targetPort: mysql }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "wolfscale.name" . }}-nodes
  labels: {{- include "wolfscale.nodeLabels" . | nindent 4 }}
spec:
  clusterIP: None
  # The nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "wolfscale.nodeLabels" . | nindent 4 }}
  ports:
    - { name: peers, port: 7400, targetPort: peers }
    - { name: http, port: 8080, targetPort: http }
