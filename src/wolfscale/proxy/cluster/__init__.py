"""The cluster as the proxy knows it: told by its node, or asked.

| module | what it has |
|---|---|
| `view` | `View`: what the cluster looks like now |
| `isolation` | when no leader has been in reach for so long that nobody waits for one (pure) |
| `backends`, `node_backends` | `Backends`: the servers of a session; those of a proxy beside a node |
| `node_link`, `control_stream` | `NodeLink`: what a node is asked; the stream over which it is |
| `consistency` | what a local read must have seen |
| `acknowledged` | the newest commit that clients of all workers were told of |
| `reader_choice` | where a proxy without a node reads (pure) |
| `accounts` | MariaDB's accounts, and what a log-in has proved |
| `confirmed_socket` | what the leader says with each answer of its MariaDB |
| `kill_calls`, `processes`, `id_requests` | KILL, lists of sessions and new ids, between workers and nodes |
| `standing_marks` | the intent marks that sessions have had the leader's node make |
| `follow_requests` | has the node know at once what its MariaDB has applied, while somebody waits for that |
| `bounds` | how long sessions wait |
| `staleness` | whether a server's data is older than reads may be |
"""
