"""What clients talk to: it speaks MariaDB's protocol, reads locally, and sends the rest to the leader.

Knows the wire protocol (`wolfscale.mysql`) and what its node tells it over the control stream; knows nothing
of Raft, logs or links. One session is one client connection, one connection to the local MariaDB and, from
the first statement that is no plain read, one to the leader's.

Each package imports only what stands below it here; each says itself which modules it has.

Importing this package imports none of them.
"""
