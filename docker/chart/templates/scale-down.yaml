{{- $name := include "wolfscale.name" . }}
{{- $replicas := int .Values.replicas }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int }}
# This Job removes the members that will have no pod. It runs before every upgrade, because a
# rollback and `helm template` cannot look up how many there are. For the same reason they may
# continue when no leader responds; the next upgrade then removes the members. A removed node stops
# some seconds before the Service drops it, and refuses connections meanwhile.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale-down
  labels: {{- include "wolfscale.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  backoffLimit: 1
  # The Job must not remove members long after Helm has given the upgrade up.
  activeDeadlineSeconds: 280
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{- include "wolfscale.labels" . | nindent 8 }}
    spec:
      {{- include "wolfscale.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: scale-down
          {{- include "wolfscale.container" . | nindent 10 }}
          args:
            - python
            - -m
            - wolfscale.container.scale_down
            {{- if le $running $replicas }}
            # An upgrade may be what repairs a cluster that is down.
            - --if-reachable
            {{- end }}
            {{- range untilStep $replicas (max 9 $running | int) 1 | reverse }}
            - {{ $name }}-{{ . }}
            {{- end }}
          env:
            - { name: WOLFSCALE_NODE_ID, value: scale-down }
            - { name: WOLFSCALE_PEERS, value: {{ include "wolfscale.peers" . | quote }} }
            - { name: WOLFSCALE_SECRET_FILE, value: /etc/wolfscale/secret/cluster-secret }
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { cpu: "1", memory: 512Mi }
          volumeMounts: {{- include "wolfscale.mounts" . | nindent 12 }}
      volumes: {{- include "wolfscale.volumes" . | nindent 8 }}
