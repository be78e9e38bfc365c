# These are all values of the chart, which refuses unknown ones. docs/containers.md shows how to use it.

# The image that you built from docker/Dockerfile, with its tag or digest. Required.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# The name of the StatefulSet and of the clients' Service. Default: the release's name.
name: ""
clusterDomain: cluster.local

# The number of nodes, 3 to 9; an odd number is best. Change it with `helm upgrade`, which removes
# members before their pods are deleted. New nodes clone the data, and the others do not restart.
replicas: 3

# The first account is created once, with the cluster. An empty password is generated; quote one that
# looks like a number. Later, change the account with `wolfscale account`, not here.
account:
  database: app
  user: app
  password: ""

# A Secret of your own, instead of the two immutable ones that the chart generates. It has these keys:
#   cluster-secret   16 characters or more, as from `openssl rand -hex 32`
#   password         the first account's password
#   api-tokens       a file of HTTP tokens, as in docs/http.md
#   monitor-token    one `monitor` token of that file; only for the ServiceMonitor
existingSecret: ""
# A Secret whose keys appear as files in /etc/wolfscale/files, such as a certificate for clients
# (WOLFSCALE_PROXY_TLS_CERT).
filesSecret: ""

# Each node needs twice the size of the data, and room for the log. Helm cannot change these values
# later: enlarge the claims themselves. An empty className is the default class.
storage:
  size: 20Gi
  className: ""

# Further variables of the image, as in docs/configuration.md. A change restarts the nodes one by one.
# A pod has 150 s to stop, so do not set WOLFSCALE_PROXY_DRAIN_SECONDS above 60.
settings:
  WOLFSCALE_DATABASE_BUFFER_POOL_MB: auto
  WOLFSCALE_PROXY_WORKERS: auto

# The requests and limits of each node. "auto" counts on the requests, not on the machine.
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
  # topology.kubernetes.io/zone puts each node in another zone.
  topologyKey: kubernetes.io/hostname
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
# On machines with SELinux, the pod of the backup's CronJob needs the same level as the node whose volume it reads:
# set `level` here.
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

  # With enabled, a CronJob writes backups without the log to NAME/TIME in a claim. It reads the volume
  # of the pod NAME-2, so it fails while that pod is down. Prefer the keys above.
  enabled: false
  claim: ""
  schedule: "0 3 * * *"
  # A backup that hangs would otherwise prevent all later ones.
  timeoutHours: 20
  resources: {}

# With enabled, the Prometheus Operator scrapes each node's metrics.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
