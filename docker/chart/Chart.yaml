apiVersion: v2
name: wolfscale
description: MariaDB on several machines, with a Raft-replicated binlog and automatic failover
type: application
version: 0.8.0
appVersion: "0.8.0"
kubeVersion: ">=1.27.0-0"
