"""Who has the database now: replica, promotion, primary, and the way back.

| module | what it has |
|---|---|
| `lifecycle` | `Lifecycle`: the loop, and all that the node sees of its database |
| `step_choice` | which step is next, from what the node and its peers say |
| `recovery_step`, `clone_step`, `primary_step`, `hand_over`, `fencing` | the steps |
| `failures` | what follows when a step fails |
| `condition` | what the server is doing and why: changed by steps, read by everybody |
| `context` | what the steps and roles are given: the server, the log, the record, the feed |
| `replica`, `replica_health` | being a replica, and what stops one |
| `parallel_apply` | worker threads for a replica that is behind |
| `primary`, `promotion`, `obstacles`, `first_database` | becoming, being and ceasing to be the primary |
| `given_values` | how far sequences are, for the next primary |
| `clone_need`, `last_resort` | data that is in doubt: the copy of a peer's, and what to do without one |
| `global_settings`, `settings_keeper`, `version_rules` | what all servers must have in common |
| `statistics` | what is counted |
"""
