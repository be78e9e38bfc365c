"""One connection to MariaDB: requests on their way there, responses on their way back.

| module | what it has |
|---|---|
| `connection` | `BackendConnection`: logged in, with what its server tells of the session |
| `credentials`, `log_in`, `server_tls` | how a further connection is opened |
| `remote_login` | the same login, run by the leader's node for another node's proxy |
| `spare_connections` | those whose sessions have ended, for sessions that begin |
| `requests`, `upload` | commands on their way; long ones are passed on as they come |
| `response` | the answer on its way to the client |
| `timeouts`, `tracked_variables` | when the server ends an idle connection; which variables it tells (pure) |
"""
