"""How the tests' clients reach a cluster: PyMySQL, an independent client, through the nodes' proxies."""

from typing import TYPE_CHECKING, Any

import pymysql
import pymysql.cursors

from wolfscale.demo.accounts import ACCOUNT, DATABASE, PASSWORD
from wolfscale.demo.plan import LOOPBACK
from wolfscale.mysql.client import Connection

if TYPE_CHECKING:
    from tests.support.cluster.under_test import ClusterUnderTest

type Client = pymysql.Connection[pymysql.cursors.Cursor]

CONNECT_TIMEOUT_SECONDS = 2
READ_TIMEOUT_SECONDS = 30


class Clients:
    """Opens connections; any thread may use it."""

    def __init__(self, cluster: ClusterUnderTest) -> None:
        self._cluster = cluster

    async def open(self, number: int, database: str = DATABASE) -> Connection:
        """Connect to a node's proxy with our own client, whose statements can wait side by side in tasks."""
        port = self._cluster.node(number).mysql_port
        return await Connection.connect(
            user=ACCOUNT, password=PASSWORD, host=LOOPBACK, port=port, database=database
        )

    def connect(
        self,
        number: int,
        *,
        user: str = ACCOUNT,
        password: str = PASSWORD,
        database: str | None = DATABASE,
        read_timeout: int = READ_TIMEOUT_SECONDS,
        **options: Any,
    ) -> Client:
        """A client of a node's proxy, autocommit on; blocks.

        Raises:
            pymysql.err.MySQLError: it cannot be reached, or refuses the login.
        """
        return pymysql.connect(
            host=LOOPBACK,
            port=self._cluster.node(number).mysql_port,
            user=user,
            password=password,
            database=database,
            autocommit=True,
            charset="utf8mb4",
            connect_timeout=CONNECT_TIMEOUT_SECONDS,
            read_timeout=read_timeout,
            write_timeout=read_timeout,
            **options,
        )
