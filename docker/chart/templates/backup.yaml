{{- if .Values.backup.enabled }}
{{- $name := include "wolfscale.name" . }}
{{- /* Every cluster has this pod, and it is not the one that leads first. */}}
{{- $pod := printf "%s-2" $name }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-backup
  labels: {{- include "wolfscale.labels" . | nindent 4 }}
data:
  # This is the node as the backup's pod sees it.
  wolfscale.toml: |
    [node]
    id = "{{ $pod }}"
    data_dir = "/var/lib/wolfscale"

    # Only the node's status shows that its MariaDB is no current replica, whose backup is refused.
    [api]
    bind_address = "{{ $pod }}.{{ include "wolfscale.domain" . }}:8080"
    tokens_file = "/etc/wolfscale/tokens/api-tokens"
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels: {{- include "wolfscale.labels" . | nindent 4 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: {{ mul .Values.backup.timeoutHours 3600 }}
      template:
        metadata:
          labels: {{- include "wolfscale.labels" . | nindent 12 }}
        spec:
          {{- include "wolfscale.pod" . | nindent 10 }}
          restartPolicy: Never
          # A backup reads the node's files and uses its MariaDB's socket, so it runs on that machine.
          affinity:
            podAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - topologyKey: kubernetes.io/hostname
                  labelSelector:
                    matchLabels: { statefulset.kubernetes.io/pod-name: {{ $pod }} }
          containers:
            - name: backup
              {{- include "wolfscale.container" . | nindent 14 }}
              workingDir: /tmp
              args:
                - sh
                - -ec
                - |
                  wolfscale backup --leader "$DIRECTORY/$(date -u +%Y-%m-%dT%H%M%SZ)"
                  find "$DIRECTORY" -maxdepth 1 -name '????-??-??T??????Z' -mtime "+$KEEP_DAYS" -exec rm -r {} +
              env:
                - { name: WOLFSCALE_CONFIG, value: /etc/wolfscale/backup/wolfscale.toml }
                - { name: DIRECTORY, value: /backup/{{ $name }} }
                - { name: KEEP_DAYS, value: {{ int .Values.backup.keepDays | quote }} }
              resources: {{ toJson .Values.backup.resources }}
              volumeMounts:
                - { name: data, mountPath: /var/lib/wolfscale } # a slow claim makes the backup spool there
                - { name: backup, mountPath: /backup }
                - { name: configuration, mountPath: /etc/wolfscale/backup, readOnly: true }
                - { name: tokens, mountPath: /etc/wolfscale/tokens, readOnly: true }
                {{- include "wolfscale.mounts" . | nindent 16 }}
          volumes:
            - name: data
              persistentVolumeClaim: { claimName: data-{{ $pod }} }
            - name: backup
              persistentVolumeClaim:
                claimName: {{ required "set backup.claim to the PersistentVolumeClaim for the backups" .Values.backup.claim | quote }}
            - name: configuration
              configMap: { name: {{ $name }}-backup }
            - name: tokens
              secret: { secretName: {{ include "wolfscale.tokensName" . | quote }}, defaultMode: 288 }
            {{- include "wolfscale.volumes" . | nindent 12 }}
{{- end }}
