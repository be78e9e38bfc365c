# Three nodes on this machine, to try WolfScale or to develop against it:  docker compose up
#
#   node     MySQL clients     HTTP
#   node-1   127.0.0.1:3307    127.0.0.1:8080
#   node-2   127.0.0.1:3308    127.0.0.1:8081
#   node-3   127.0.0.1:3309    127.0.0.1:8082
#
#   mariadb -h 127.0.0.1 -P 3307 -u app -psecret demo
#
# The dashboard needs the token `monitor` from:  docker compose exec node-1 cat api-tokens
# The other tokens are accepted only over https, on the same ports.
#
# Between each other the nodes use port 7400, which is not published. Real clusters have a machine for each node:
# docs/containers.md shows how, and docs/configuration.md says what each variable means.

x-node: &node
  image: wolfscale
  # The image is the one that node-1 builds, never a registry's of the same name.
  pull_policy: never
  restart: unless-stopped
  # A leader transfers leadership, sessions end, MariaDB writes its buffers out.
  stop_grace_period: 150s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-environment: &environment
  # A node leaves its own address out, so that all can have the same list.
  WOLFSCALE_PEERS: node-1:7400 node-2:7400 node-3:7400
  # Here the first node puts the secret that they all share, and here it is remembered that the cluster exists.
  WOLFSCALE_CLUSTER_DIR: /var/lib/wolfscale-cluster
  # Made when the cluster is; change the password afterwards, or give others in the environment or in .env.
  WOLFSCALE_DATABASE: ${WOLFSCALE_DATABASE:-demo}
  WOLFSCALE_USER: ${WOLFSCALE_USER:-app}
  WOLFSCALE_PASSWORD: ${WOLFSCALE_PASSWORD:-secret}

services:
  node-1:
    <<: *node
    # Only one service builds: parallel builds of one tag can fail with "image already exists".
    build:
      context: ..
      dockerfile: docker/Dockerfile
    environment:
      <<: *environment
      WOLFSCALE_NODE_ID: node-1
      # This one makes the cluster, once; it may stay.
      WOLFSCALE_BOOTSTRAP: "true"
    ports: ["127.0.0.1:3307:3307", "127.0.0.1:8080:8080"]
    volumes: ["node-1:/var/lib/wolfscale", "cluster:/var/lib/wolfscale-cluster"]

  node-2:
    <<: *node
    depends_on: [node-1]
    environment:
      <<: *environment
      WOLFSCALE_NODE_ID: node-2
    ports: ["127.0.0.1:3308:3307", "127.0.0.1:8081:8080"]
    volumes: ["node-2:/var/lib/wolfscale", "cluster:/var/lib/wolfscale-cluster"]

  node-3:
    <<: *node
    depends_on: [node-1]
    environment:
      <<: *environment
      WOLFSCALE_NODE_ID: node-3
    ports: ["127.0.0.1:3309:3307", "127.0.0.1:8082:8080"]
    volumes: ["node-3:/var/lib/wolfscale", "cluster:/var/lib/wolfscale-cluster"]

volumes:
  node-1:
  node-2:
  node-3:
  cluster:
