{{/* The name is short enough for the CronJob, whose own name may have 52 characters. */}}
{{- define "wolfscale.name" -}}
{{- $name := .Values.name | default .Release.Name -}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,43}[a-z0-9])?$" $name) -}}
{{- fail (printf "%q cannot name a Service: set name to at most 45 of a-z, 0-9 and -, beginning with a letter" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* This takes a list of a value's name, the value in any letter case, and the keywords as Kubernetes spells them. */}}
{{- define "wolfscale.keyword" -}}
{{- with $typed := index . 1 -}}
{{- $keywords := slice $ 2 -}}
{{- $found := "" -}}
{{- range $keywords }}{{ if eq (lower .) (lower $typed) }}{{ $found = . }}{{ end }}{{ end -}}
{{- $found | required (printf "%s must be one of %s, not %q" (first $) (join ", " $keywords) $typed) | quote -}}
{{- end -}}
{{- end -}}

{{- define "wolfscale.secretName" -}}
{{- .Values.existingSecret | default (include "wolfscale.name" .) -}}
{{- end -}}

{{- define "wolfscale.tokensName" -}}
{{- .Values.existingSecret | default (printf "%s-tokens" (include "wolfscale.name" .)) -}}
{{- end -}}

{{- define "wolfscale.labels" -}}
app.kubernetes.io/name: wolfscale
app.kubernetes.io/instance: {{ include "wolfscale.name" . | quote }}
{{- end -}}

{{/* These labels select the nodes' pods, and not those of Jobs. */}}
{{- define "wolfscale.nodeLabels" -}}
{{ include "wolfscale.labels" . }}
app.kubernetes.io/component: node
{{- end -}}

{{/* Each pod has a name in this domain, which stays when its IP address changes. */}}
{{- define "wolfscale.domain" -}}
{{ include "wolfscale.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "wolfscale.peers" -}}
{{- range $ordinal := until (int .Values.replicas) -}}
{{- if $ordinal }} {{ end -}}
{{ include "wolfscale.name" $ }}-{{ $ordinal }}.{{ include "wolfscale.domain" $ }}:7400
{{- end -}}
{{- end -}}

{{/* All pods of the chart have these fields. */}}
{{- define "wolfscale.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 7400
  runAsGroup: 7400
  fsGroup: 7400
  # The default would change the mode of every file at each start.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
  {{- with .Values.seLinuxOptions }}
  seLinuxOptions: {{ toJson . }}
  {{- end }}
{{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end -}}

{{/* All containers of the chart have these fields. */}}
{{- define "wolfscale.container" -}}
image: {{ required "set image to the one that you built from docker/Dockerfile" .Values.image | quote }}
imagePullPolicy: {{ include "wolfscale.keyword" (list "imagePullPolicy" .Values.imagePullPolicy "Always" "IfNotPresent" "Never") }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end -}}

{{- define "wolfscale.mounts" -}}
- { name: tmp, mountPath: /tmp }
- { name: secret, mountPath: /etc/wolfscale/secret, readOnly: true }
{{- if .Values.filesSecret }}
- { name: files, mountPath: /etc/wolfscale/files, readOnly: true }
{{- end }}
{{- end -}}

{{- define "wolfscale.volumes" -}}
- name: tmp
  emptyDir: {}
- name: secret
  secret: { secretName: {{ include "wolfscale.secretName" . | quote }}, defaultMode: 288 } # 0440
{{- with .Values.filesSecret }}
- name: files
  secret: { secretName: {{ quote . }}, defaultMode: 288 }
{{- end }}
{{- end -}}
