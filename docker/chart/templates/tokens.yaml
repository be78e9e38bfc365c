{{- $name := include "wolfscale.tokensName" . }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace $name }}
{{- if .Values.existingSecret }}
{{- if and .Values.serviceMonitor.enabled $existing (not (dig "data" "monitor-token" "" $existing)) }}
{{- fail (printf "the ServiceMonitor needs a monitor token: add a line `monitor TOKEN` to api-tokens in the Secret %s, and that token as its key monitor-token" $name) }}
{{- end }}
{{- else }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ quote $name }}
  labels: {{- include "wolfscale.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
# `helm template` cannot look the Secret up. Its new values must not replace those that are in use.
immutable: true
{{- if $existing }}
data: {{ toJson $existing.data }}
{{- else }}
{{- /* An earlier chart kept the tokens in the immutable main Secret, and gave its read token to Prometheus.
That token becomes the monitor token, so that it reads no rows, and scrapes continue during the update. */}}
{{- $earlier := lookup "v1" "Secret" .Release.Namespace (include "wolfscale.name" .) | dig "data" dict }}
{{- $monitor := get $earlier "read-token" | b64dec | default (randAlphaNum 40) }}
{{- $others := get $earlier "api-tokens" | b64dec | replace (printf "read %s\n" $monitor) "" }}
{{- $others = $others | default (printf "write %s\nadmin %s\n" (randAlphaNum 40) (randAlphaNum 40)) }}
data:
  api-tokens: {{ printf "monitor %s\nread %s\n%s" $monitor (randAlphaNum 40) $others | b64enc | quote }}
  monitor-token: {{ $monitor | b64enc | quote }}
{{- end }}
{{- end }}
