{{/* These variables are part of the pod, so that a wrong one reaches only the first pod of an update. */}}
{{- define "wolfscale.variables" }}
{{- $name := include "wolfscale.name" . }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $variables := dict
  "WOLFSCALE_BOOTSTRAP_NODE" (printf "%s-0" $name)
  "WOLFSCALE_SECRET_FILE" "/etc/wolfscale/secret/cluster-secret"
  "WOLFSCALE_DATABASE" .Values.account.database
  "WOLFSCALE_USER" .Values.account.user
  "WOLFSCALE_PASSWORD_FILE" "/etc/wolfscale/secret/password"
  "WOLFSCALE_API_TOKENS_FILE" "/etc/wolfscale/tokens/api-tokens"
}}
{{- $backup := .Values.backup }}
{{- if and $backup.target $backup.sharedClaim }}
{{- fail "the nodes have one target: set backup.target or backup.sharedClaim, not both" }}
{{- end }}
{{- if or $backup.target $backup.sharedClaim }}
{{- $_ := set $variables "WOLFSCALE_BACKUP_TARGET" ($backup.target | default "/backup") }}
{{- $_ := set $variables "WOLFSCALE_BACKUP_EVERY_HOURS" ($backup.everyHours | default 24 | int | toString) }}
{{- $_ := set $variables "WOLFSCALE_BACKUP_AT_UTC" ($backup.atUtc | default "03:00") }}
{{- $_ := set $variables "WOLFSCALE_BACKUP_KEEP_DAYS" ($backup.keepDays | int | toString) }}
{{- end }}
{{- if $backup.target }}
{{- $_ := set $variables "WOLFSCALE_BACKUP_RCLONE_CONFIG" "/backup/rclone.conf" }}
{{- end }}
{{- /* The bootstrap, the volumes, the probe and the Jobs depend on these variables. */}}
{{- $reserved := "^WOLFSCALE_(BOOTSTRAP|CONFIG|PEERS|CLUSTER_(DIR|PEERS|TLS_.*)|NODE_(ID|DATA_DIR|WITNESS)|API_(ENABLED|TLS)|.*_ADDRESS)$" }}
{{- range $variable, $value := .Values.settings }}
{{- if or (hasKey $variables $variable) (regexMatch $reserved $variable) }}
{{- fail (printf "the chart depends on %s: remove it from settings" $variable) }}
{{- end }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $variables $variable (ternary $value (toJson $value) (kindIs "string" $value)) }}
{{- end }}
{{- end }}
{{- /* The sidecar of a service mesh makes every request come from loopback. */}}
{{- $defaults := dict "WOLFSCALE_API_REQUIRE_TOKEN_ON_LOOPBACK" "true" }}
{{- if not (hasKey $variables "WOLFSCALE_PROXY_TLS_CERT" | or (eq (get $variables "WOLFSCALE_PROXY_TLS" | trim | lower) "false")) }}
{{- $_ := set $defaults "WOLFSCALE_PROXY_TLS_NAMES" (printf "%s %s %s.svc %s.svc.%s" $name $service $service $service .Values.clusterDomain) }}
{{- end }}
{{- if not (hasKey $variables "WOLFSCALE_API_TLS_CERT") }}
{{- $nodes := printf "%s-nodes.%s" $name .Release.Namespace }}
{{- $_ := set $defaults "WOLFSCALE_API_TLS_NAMES" (printf "%s-nodes %s %s.svc %s" $name $nodes $nodes (include "wolfscale.domain" .)) }}
{{- end }}
{{- /* A pod without limits sees the whole machine, but only its requests are its own. */}}
{{- range $variable, $request := dict "WOLFSCALE_NODE_CORES" (list "cpu" "1") "WOLFSCALE_NODE_MEMORY_MB" (list "memory" "1Mi") }}
{{- if not (hasKey $variables $variable) }}
- { name: {{ $variable }}, valueFrom: { resourceFieldRef: { resource: requests.{{ first $request }}, divisor: {{ last $request | quote }} } } }
{{- end }}
{{- end }}
{{- $resources := .Values.resources | default dict }}
{{- $memory := or (get (default dict $resources.requests) "memory") (get (default dict $resources.limits) "memory") (get $variables "WOLFSCALE_NODE_MEMORY_MB") }}
{{- if and (eq (get $variables "WOLFSCALE_DATABASE_BUFFER_POOL_MB" | trim | lower) "auto") (not $memory) }}
{{- fail "the buffer pool would take most of the machine: set resources.requests.memory, or WOLFSCALE_DATABASE_BUFFER_POOL_MB in settings" }}
{{- end }}
{{- /* Kubernetes would expand $(NAME), and reads $$ as one $. */}}
{{- range $variable, $value := merge $variables $defaults }}
- { name: {{ quote $variable }}, value: {{ replace "$" "$$" $value | quote }} }
{{- end }}
{{- end }}
