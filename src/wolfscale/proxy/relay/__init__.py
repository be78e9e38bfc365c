"""The fast path: what is passed on without a task of its own.

| module | what it has |
|---|---|
| `engine` | `Engine`: one epoll and one task for all sessions of a worker |
| `lane` | `Lane`: one session in it |
| `fast_path` | `FastPath`: pass on, or hand over to the session's task |
| `response_path` | its half that follows a response |
| `destinations` | where a session's statements go now |
| `verdict`, `taking_over` | its decisions; what the task does with a command that was begun |
| `preparing` | the statement that is being prepared |
| `postponed` | BEGIN, SET autocommit and the like, which go to the leader with what follows them |
"""
