"""Replication moves commits from the primary MariaDB into the Raft log, and from the log to the replicas.

The package knows MariaDB's protocol, processes and files. It knows the log only through the Protocols that it
declares itself (`log.interface.ReplicatedLog`, `members.cluster.Cluster`), and knows nothing of Raft's
internals, peer connections or clients.

`capture` cuts each of the primary's event groups into fragments and proposes them to the log. Once the log
has committed the last fragment, the capture acknowledges the group, and only then does the primary commit. On
every other node, `binlog_server` sends the committed groups to the local MariaDB.

The folders are layers, and each imports only from those after it: `lifecycle`, `alters` and `repair`,
`comparison`, `binlog_server`, `recovery`, `mariadb`, `capture`, `members`, `log`.

`errors` and `server_errors` define the exceptions. Importing this package imports none of its modules.
"""
