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
# On machines with SELinux, a backup's pod needs the same level as the node whose volume it reads.
seLinuxOptions: {}

backup:
  enabled: false
  # The PersistentVolumeClaim of your own that receives the backups.
  claim: ""
  schedule: "0 3 * * *"
  keepDays: 14
  # A backup that hangs would otherwise prevent all later ones.
  timeoutHours: 20
  resources: {}

serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
