"""Between MariaDB and the replicated log: how commits get into the log, and from there to the other servers.

Knows MariaDB's protocol, processes and files, and the log only through the Protocols that it declares itself
(`log.interface.ReplicatedLog`, `members.cluster.Cluster`). It knows nothing of Raft, of peers' connections,
or of clients.

The way of a commit: a primary's event group is cut into fragments by `capture` and proposed to the log; once
the log has committed the last one, the capture acknowledges it, and only then does the primary commit. On
every other node `feed` plays a primary for the MariaDB beside it and serves what the log has committed.

Each folder imports from those below it only:

`errors` and `server_errors` have what can go wrong. Importing this package imports none of them.
"""
