"""The proxy speaks MariaDB's protocol to clients, runs reads locally, and sends the rest to the leader.

It knows the wire protocol (`wolfscale.mysql`) and what its node reports over the control stream, but nothing
of Raft, logs or links. A session has one client connection and one connection to the local MariaDB. It opens
a connection to the leader's MariaDB at the first statement that a replica cannot run.

Importing this package imports none of its subpackages.
"""
