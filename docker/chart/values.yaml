# docs/kubernetes.md explains these values.

# The image that you built from docker/Dockerfile, with its tag or digest. Required.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# The name of the StatefulSet and of the clients' Service. Default: the release's name.
name: ""
clusterDomain: cluster.local

# 3 to 9. Change it with `helm upgrade`, which removes members before their pods are deleted.
replicas: 3

# The first account is created once, with the cluster. An empty password is generated.
account:
  database: app
  user: app
  password: ""

# A Secret of your own with the keys cluster-secret, password, api-tokens and read-token.
existingSecret: ""
# A Secret whose keys appear as files in /etc/wolfscale/files, such as a certificate for clients.
filesSecret: ""

# Each node needs twice the size of the data, and room for the log.
storage:
  size: 20Gi
  className: ""

# Further variables of the image, as in docs/containers.md. A change restarts the nodes one by one.
settings:
  WOLFSCALE_DATABASE_BUFFER_POOL_MB: auto
  WOLFSCALE_PROXY_WORKERS: auto

# "auto" counts on what is requested here.
resources:
  requests:
    cpu: 500m
    memory: 1536Mi

service:
  type: ClusterIP
  port: 3306
  annotations: {}

antiAffinity:
  # With false, nodes may share a machine, whose loss can then stop the cluster.
  required: true
  topologyKey: kubernetes.io/hostname
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
# On machines with SELinux, the pod of the backup's CronJob needs the same level as the node whose volume it reads.
seLinuxOptions: {}

# The nodes upload backups and the log themselves once target or sharedClaim is set.
backup:
  # A remote of rclone, such as store:bucket/db, and a Secret of your own whose key rclone.conf defines it.
  target: ""
  rcloneSecret: ""
  # Or a ReadWriteMany PersistentVolumeClaim of your own, which all nodes mount.
  sharedClaim: ""
  everyHours: 24
  atUtc: "03:00"
  keepDays: 14

  # With enabled, a CronJob writes backups without the log to a claim. Prefer the keys above.
  enabled: false
  claim: ""
  schedule: "0 3 * * *"
  # A backup that hangs would otherwise prevent all later ones.
  timeoutHours: 20
  resources: {}

serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
