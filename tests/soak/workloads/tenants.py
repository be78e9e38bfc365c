"""A database is granted and revoked through one node, and selected at once through another."""

import random
import time
from collections.abc import Callable, Sequence
from functools import partial

import pymysql

from tests.soak.workloads.base import Stage
from tests.soak.workloads.scripted import ACCOUNT_PREFIX, Scripted
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows, status

USER, PASSWORD = f"{ACCOUNT_PREFIX}tenant", "tenant-password"
GRANT, REVOKE = f"GRANT SELECT ON tenant.* TO {USER}", f"REVOKE SELECT ON tenant.* FROM {USER}"
DENIED = 1044


class Tenants(Scripted):
    """USE and a login succeed after a GRANT, and are refused after a REVOKE."""

    SCHEMA = (
        f"CREATE OR REPLACE USER {USER} IDENTIFIED BY '{PASSWORD}'",
        "CREATE OR REPLACE DATABASE tenant",
    )
    DATABASE = "tenant"
    PAUSE_SECONDS = 2.0

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._is_granted = False
        self._checked = 0

    def script(self, chance: random.Random) -> Sequence[str]:
        self._is_granted = not self._is_granted
        return [GRANT if self._is_granted else REVOKE]

    async def check(self, leader: int) -> None:
        """Leave the grants to `Accounts`, which compares those of all the soak's accounts."""

    def summary(self) -> str:
        return f"{super().summary()} ({self._checked} checked)"

    def step(self, client: Client, chance: random.Random) -> None:
        cluster = self.stage.cluster
        other = chance.choice(
            [n for n in cluster.shape.entrances if cluster.node(n).mysql_port != client.port]
        )
        connect = partial(cluster.clients.connect, other, user=USER, password=PASSWORD)
        pooled = connect(database=None)
        try:
            ways = {
                "USE": lambda: rows(pooled, "USE tenant"),
                "COM_INIT_DB": lambda: pooled.select_db("tenant"),
                "a login": lambda: connect(database="tenant").close(),
            }
            # The first way would do the waiting for the others.
            way = chance.choice(list(ways))
            rows(pooled, "SELECT 1")
            term = self.stage.term_of(pooled, began := time.time())
            # In 0.7.0 a member without a vote has a weaker default.
            is_promised = other != cluster.shape.released or status(pooled, "consistency") == "cluster"
            super().step(client, chance)
            is_admitted = _is_admitted(ways[way])
            refuses = way == "a login" and not is_admitted
            if is_promised and not self.stage.may_have_old_accounts(
                pooled, term, began, refuses_login=refuses
            ):
                self._checked += 1
                assert is_admitted == self._is_granted, (
                    f"{way} through node-{other} has missed a {'GRANT' if self._is_granted else 'REVOKE'}"
                )
            elif is_admitted != self._is_granted:
                self.stage.availability.count("old accounts")
        finally:
            pooled._force_close()


def _is_admitted(select: Callable[[], object]) -> bool:
    try:
        select()
    except pymysql.MySQLError as error:
        if error.args[0] != DENIED:
            raise
        return False
    return True
