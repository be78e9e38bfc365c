# This file restores a backup into the first volume of a cluster that is not installed yet.
# Change the marked lines; docs/containers.md has the steps.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-restored-0 # change: data-NAME-0, with the name of the new release
spec:
  accessModes: [ReadWriteOnce]
  resources: { requests: { storage: 20Gi } } # change: as storage.size; add storageClassName if needed
---
apiVersion: batch/v1
kind: Job
metadata:
  name: restore
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7400
        runAsGroup: 7400
        fsGroup: 7400
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: restore
          image: IMAGE # change
          args: [restore, /backup] # change: or backup.target; add --until, "2026-12-21 14:03Z"
          env:
            - { name: WOLFSCALE_NODE_ID, value: restore }
            - { name: WOLFSCALE_BACKUP_RCLONE_CONFIG, value: /backup/rclone.conf }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/wolfscale }
            - { name: backup, mountPath: /backup, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: data-restored-0 } # change: as above
        - name: backup
          # change: as backup.sharedClaim, or to secret: { secretName: NAME } as backup.rcloneSecret
          persistentVolumeClaim: { claimName: backups }
        - name: tmp
          emptyDir: {}
