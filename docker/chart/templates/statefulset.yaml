{{- $name := include "wolfscale.name" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  labels: {{- include "wolfscale.labels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No node is ready without a majority, so none may wait for another to be ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "wolfscale.nodeLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "wolfscale.nodeLabels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "wolfscale.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 150
      affinity:
        podAntiAffinity:
          {{- $selector := dict "matchLabels" (include "wolfscale.nodeLabels" . | fromYaml) }}
          {{- $term := dict "topologyKey" .Values.antiAffinity.topologyKey "labelSelector" $selector }}
          {{- if .Values.antiAffinity.required }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{ toJson $term }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - { weight: 100, podAffinityTerm: {{ toJson $term }} }
          {{- end }}
      containers:
        - name: node
          {{- include "wolfscale.container" . | nindent 10 }}
          envFrom:
            - configMapRef: { name: {{ quote $name }} }
          env:
            - name: WOLFSCALE_NODE_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: WOLFSCALE_NODE_ADVERTISE_ADDRESS
              value: "$(WOLFSCALE_NODE_ID).{{ include "wolfscale.domain" . }}:7400"
            {{- include "wolfscale.variables" . | trim | nindent 12 }}
          ports:
            - { name: mysql, containerPort: 3307 }
            - { name: http, containerPort: 8080 }
            - { name: peers, containerPort: 7400 }
          # This asks only whether the node's process hangs: a clone or a crash recovery can take
          # hours, and would start over after a kill. The probe waits for a node that is merely
          # slow. One that cannot run, as in an older image, is no failure.
          livenessProbe:
            exec:
              command: [sh, -c, "python -I -m wolfscale.container.liveness; test $? != 3"]
            periodSeconds: 20
            timeoutSeconds: 3600
            failureThreshold: 3
          readinessProbe:
            httpGet: { path: /health, port: http }
            # CoreDNS caches a pod's former address for up to 30 s. All nodes must reach it before the next
            # one stops. minReadySeconds would delay no eviction, nor an update before Kubernetes 1.34.
            initialDelaySeconds: 35
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          lifecycle:
            # The Service needs a moment to stop sending new clients here.
            preStop: { exec: { command: [sleep, "5"] } }
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/wolfscale }
            - { name: tokens, mountPath: /etc/wolfscale/tokens, readOnly: true }
            {{- include "wolfscale.mounts" . | nindent 12 }}
            {{- if or .Values.backup.target .Values.backup.sharedClaim }}
            - { name: backup, mountPath: /backup }
            {{- end }}
      volumes:
        {{- include "wolfscale.volumes" . | nindent 8 }}
        - name: tokens
          secret: { secretName: {{ include "wolfscale.tokensName" . | quote }}, defaultMode: 288 }
        {{- if .Values.backup.target }}
        - name: backup
          secret:
            secretName: {{ required "set backup.rcloneSecret to the Secret that has rclone.conf" .Values.backup.rcloneSecret | quote }}
            defaultMode: 288
        {{- else if .Values.backup.sharedClaim }}
        - name: backup
          persistentVolumeClaim: { claimName: {{ quote .Values.backup.sharedClaim }} }
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: { requests: { storage: {{ quote .Values.storage.size }} } }
