{{- if not .Values.existingSecret }}
{{- $name := include "wolfscale.name" . }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace $name }}
{{- if and (not $existing) (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- fail (printf "the Secret %s is gone, and a node with a new one could not reach the others: create it again from /etc/wolfscale/secret of a running pod" $name) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ quote $name }}
  labels: {{- include "wolfscale.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, and the password belongs to their data.
    helm.sh/resource-policy: keep
# `helm template` cannot look the Secret up. Its new values must not replace those that are in use.
immutable: true
{{- if $existing }}
data: {{ toJson $existing.data }}
{{- else }}
data:
  cluster-secret: {{ randAlphaNum 64 | b64enc | quote }}
  password: {{ .Values.account.password | default (randAlphaNum 32) | b64enc | quote }}
{{- end }}
{{- end }}
