"""The soak's clients remember what they last sent, so that an error has its node and its time."""

import threading
import time

from pymysql.constants.SERVER_STATUS import SERVER_STATUS_IN_TRANS

from tests.soak.excuses import Attempt
from tests.support.cluster.clients import Client, Clients

_thread = threading.local()


class TracedClients(Clients):
    """These clients record each login and each command as their thread's last attempt."""

    def connect(self, number: int, **options) -> Client:
        _thread.last = number, time.time(), ""
        trace(client := super().connect(number, **options), number)
        return client


def trace(client: Client, number: int) -> None:
    """Record the commands of a connection to a node."""
    execute = client._execute_command
    began = sent = time.time()

    def execute_traced(command: int, sql: str | bytes) -> None:
        nonlocal began, sent
        # SQLAlchemy rolls back twice before it raises the error of a transaction.
        if not client.server_status & SERVER_STATUS_IN_TRANS and sql != "ROLLBACK":
            began = sent
        sent = time.time()
        _thread.last = number, began, sql if isinstance(sql, str) else sql.decode(errors="replace")
        execute(command, sql)

    client._execute_command = execute_traced


def last_attempt() -> Attempt:
    """Return this thread's last attempt, which has just ended."""
    node, began, sql = _thread.last
    return Attempt(began=began, ended=time.time(), node=node, sql=sql)
