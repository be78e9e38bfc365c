"""One statement: where it runs, and what its answer means for the session.

| module | what it has |
|---|---|
| `executor` | `Executor` chooses: the local MariaDB, the leader's, or where an earlier statement ran |
| `runner` | `Runner` sends a statement on a connection and relays the response |
| `answers` | `Answers`: what a whole response means, before the client gets its end |
| `connections`, `keeping` | a session's two connections; how they are kept from timing out |
| `leader_opening`, `telling` | opens the leader's; tells a connection what the session has set |
| `release`, `sequences` | an idle session gives them back, unless it has a LASTVAL() or the like |
| `earlier_answers` | which connection knows FOUND_ROWS(), ROW_COUNT() and the warnings |
| `freshness` | a local read waits for what it must have seen |
| `waiting_read` | a read that waits for a leader, or for a server that can answer it before |
| `declines` | why a replica refuses a statement that another server can run (pure) |
| `outcomes` | what the leader's answer means for the session, or its silence |
| `intent_mark` | tells the leader's node of a statement that is no plain change of rows |
| `prepared`, `prepared_requests` | the binary protocol's statements, and their commands for each connection |
| `read_only_transactions` | START TRANSACTION READ ONLY on the local MariaDB |
| `second_runs` | a query that may have written once already, on a leader that was lost |
| `table_checks` | asks the leader about DDL that replicas could carry out differently |
| `user_variable_reads` | reads user variables after the statements that set them |
| `waits` | what a statement waits for, and how KILL ends that |
"""
