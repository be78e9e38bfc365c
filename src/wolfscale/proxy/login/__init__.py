"""A log-in: from the greeting to the OK, and a change of user.

| module | what it has |
|---|---|
| `login` | the log-in, relayed to a real server |
| `answering_server` | which server that is |
| `authentication` | the dialogue of the plugins, and what it has proved |
| `greeting` | greeting a client, up to what it answers |
| `recent_accounts` | accounts, and the server's greeting, as they were a moment ago |
| `restrictions` | who may not log in, and who is the leader's alone |
| `change_user` | COM_CHANGE_USER |
| `client_tls`, `compression` | what the client's stream changes to |
| `admission` | how many may log in at a time |
"""
