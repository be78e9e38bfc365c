"""What clients talk to: it speaks MariaDB's protocol, reads locally, and sends the rest to the leader.

Knows the wire protocol (`wolfscale.mysql`) and what its node tells it over the control stream; knows nothing
of Raft, logs or links. One session is one client connection, one connection to the local MariaDB and, from
the first statement that is no plain read, one to the leader's.

Each package imports only what stands below it here; each says itself which modules it has.

| package | what it has |
|---|---|
| `listener` | bounds and counts clients, and has their tasks |
| `session` | one client: its commands, one after the other |
| `relay` | the fast path: what is passed on without a task of its own |
| `execution` | one statement: where it runs, and what its answer means for the session |
| `state` | what a session has set |
| `login` | a log-in, and what it has proved |
| `rewrites` | statements that are sent to MariaDB in other words |
| `backend` | one connection to MariaDB |
| `rules` | what a statement is, and what it may do in a cluster (pure) |
| `cluster` | what the node tells, and what it is asked |
| `sql` | reading SQL, with no knowledge of clusters (pure) |
| `errors`, `statistics` | what a client is told; counters |

Importing this package imports none of them.
"""
