"""One client: its commands, one after the other.

| module | what it has |
|---|---|
| `client` | one that has connected |
| `session` | `Session`, the loop: a command in, its answer out |
| `commands` | `Commands`: each kind of command, and what it comes to |
| `assembly` | the parts of a session, and which of them knows which |
| `queries` | statements as text: completed, judged, answered here or executed |
| `one_by_one` | several statements in one text, where one must be judged after another has run |
| `proxy_statements`, `proxy_answers` | SHOW WOLFSCALE ..., WOLFSCALE EXPLAIN: read, and answered |
| `process_lists`, `process_list` | SHOW PROCESSLIST of the whole cluster; one session's row in it |
| `activity` | what the session does now |
| `kill`, `interruption` | KILL by this client, and of this client |
| `idle`, `lifetime` | when an idle session is looked at, and when it ends |
| `held_connections` | which idle sessions give their connections back, if there are too many |
| `cutting` | connections that must not be waited for: to an old leader, to a silent machine |
| `ids` | ids of sessions; CONNECTION_ID() in a text |
| `refresh`, `stream_status` | COM_REFRESH as a statement; SHOW STATUS of the client's own stream |
"""
