"""Writers that bypass the proxies, and whose transactions also change keys and rows without a key."""

import socket
from collections.abc import Callable
from typing import Any

import pymysql
import trio

from tests.support.cluster.clients import Client
from tests.support.cluster.writing import TABLES, Writers

SCHEMA = (*TABLES, "CREATE TABLE demo.moved (id BIGINT PRIMARY KEY, writer INT UNIQUE, number INT)")
CONNECT_TIMEOUT_SECONDS = 2
READ_TIMEOUT_SECONDS = 20


def connect_to(socket_path: str, user: str, password: str, database: str | None) -> Any:
    """A connection to a server's unix socket; blocks.

    PyMySQL would leave the socket open when nobody listens, so it is given one.

    Raises:
        OSError, pymysql.MySQLError: nobody listens, or the server refuses.
    """
    connection = pymysql.connect(
        user=user,
        password=password,
        database=database,
        autocommit=True,
        read_timeout=READ_TIMEOUT_SECONDS,
        defer_connect=True,
    )
    stream = socket.socket(socket.AF_UNIX)
    try:
        stream.settimeout(CONNECT_TIMEOUT_SECONDS)
        stream.connect(socket_path)
        connection.connect(stream)
    except BaseException:
        stream.close()
        raise
    return connection


class Workload(Writers):
    """These writers go from server to server until one takes their transactions; a context manager.

    Args:
        cluster: a `ClusterUnderTest` or a `Rig`.
        connect: connects to the server of the member with this number.
    """

    transaction_every = 1

    def __init__(
        self, cluster: Any, connect: Callable[[int], Client], count: int = 4, *, flat_out: bool = False
    ) -> None:
        super().__init__(cluster, count, flat_out=flat_out)
        self._connect = connect

    async def __aenter__(self) -> Workload:
        self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        with trio.CancelScope(shield=True):
            await self.stop()

    def _statements(self, writer: int, number: int) -> list[str]:
        *statements, commit = super()._statements(writer, number)
        place, recent = writer * 1000000 + number, f"writer = {writer} AND number > {number - 3}"
        statements.append(
            f"INSERT INTO moved VALUES ({place}, {writer}, {number}) "
            f"ON DUPLICATE KEY UPDATE id = {place}, number = {number}"
        )
        if number % 4 == 1:
            statements.append(f"UPDATE parents SET number = -number WHERE {recent}")
        elif number % 4 == 2:
            statements.append(f"UPDATE keyless SET padding = UUID_SHORT() WHERE {recent}")
        return [*statements, commit]
