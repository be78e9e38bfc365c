{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "wolfscale.name" . | quote }}
  labels: {{ merge (dict) .Values.serviceMonitor.labels (include "wolfscale.labels" . | fromYaml) | toJson }}
spec:
  # The alert rules expect job="wolfscale".
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "wolfscale.nodeLabels" . | nindent 6 }}
  endpoints:
    - port: http
      path: /metrics
      interval: {{ quote .Values.serviceMonitor.interval }}
      authorization:
        credentials: { name: {{ include "wolfscale.tokensName" . | quote }}, key: monitor-token }
{{- end }}
