"""These workloads change definitions and accounts, on the cluster and on a plain MariaDB alike."""

import random
import re
import time
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial

import pymysql

from tests.soak.attempts import last_attempt
from tests.soak.excuses import NOT_RUN, Risks, is_of_faults
from tests.soak.hurried_node import BACKUP_SECONDS
from tests.soak.workloads.base import Ledger, Stage, Workload, in_thread, run_on_plain
from tests.soak.workloads.migration_list import LARGE, LONG_MIGRATIONS, MIGRATIONS, SHOP
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows
from tests.support.contents import Contents, contents, differences
from tests.support.waiting import TIMEOUT
from wolfscale.demo.plan import LOOPBACK

ALREADY_DONE = {1050, 1051, 1054, 1060, 1061, 1068, 1091, 1146, 1176, 1826, 1141, 1147, 4092}
"""A statement gets one of these errors if an attempt whose outcome was unknown has been executed."""
ACCOUNT_PREFIX = "soak_"
REFUSALS = (1045, 4151)
"""A login gets these errors for a wrong password, and for a locked account."""


class Scripted(Workload):
    """One client repeats each statement until it is executed, and then gives it to the plain server."""

    IS_HEAVY = True
    RISKS = Risks(conflicts=True, failover={1180})
    """Of these statements, only some DDL of tables is looked up in the log."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._pending: deque[str] = deque()
        self._in_doubt = False

    def script(self, chance: random.Random) -> Sequence[str]:
        """Return the next statements."""
        raise NotImplementedError

    def compared(self, found: Contents) -> Contents:
        """Return the part of a server's contents that the statements decide."""
        raise NotImplementedError

    async def prepare(self) -> None:
        await super().prepare()
        await in_thread(self.stage.oracle.execute, *self.SCHEMA)

    def is_unfinished(self) -> bool:
        return bool(self._pending)

    def step(self, client: Client, chance: random.Random) -> None:
        if not self._pending:
            self._pending.extend(self.script(chance))
        sql = self._pending[0]
        self.stage.timeline.note(self.name, sql)
        try:
            rows(client, sql)
        except pymysql.MySQLError as error:
            # A full disk gives error 1005 too, and only errno 121 means that the foreign key exists.
            is_done = error.args[0] in ALREADY_DONE or (error.args[0] == 1005 and "errno: 121" in str(error))
            if not (self._in_doubt and is_done):
                self._in_doubt |= error.args[0] not in NOT_RUN
                raise
        self._in_doubt = False
        self.stage.oracle.execute(f"USE {self.DATABASE}", self._pending.popleft())

    async def check(self, leader: int) -> None:
        found = {
            "cluster": self.compared(await contents(partial(self.stage.cluster.run_on, leader))),
            "plain": self.compared(await contents(partial(run_on_plain, self.stage.oracle))),
        }
        differing = {label: [each.get(label) for each in found.values()] for label in differences(found)}
        assert not differing, f"the cluster and a plain MariaDB differ: {differing}"


class Migrations(Scripted):
    """Migrations are applied and reverted in any order, while `Orders` and `Exports` use their table."""

    SCHEMA = SHOP
    DATABASE = "shop"
    PAUSE_SECONDS = 0.7

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._applied: set[str] = set()
        self._due: list[str] = []

    def script(self, chance: random.Random) -> Sequence[str]:
        self._due = self._due or chance.sample(sorted(MIGRATIONS), len(MIGRATIONS))
        name = self._due.pop()
        self._applied ^= {name}
        up, down = MIGRATIONS[name]
        return up if name in self._applied else down

    def compared(self, found: Contents) -> Contents:
        """Return the definitions, without the account that has made a view."""
        return {
            label: re.sub(r" DEFINER=\S+", "", definition)
            for label, definition in found.items()
            if label.startswith(f"definition of `{self.DATABASE}`")
        }


class LongMigrations(Migrations):
    """A migration copies a table for seconds, at about the time when a backup is due."""

    SCHEMA = LARGE
    DATABASE = "history"
    PAUSE_SECONDS = 0.25

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._next_at = _near_a_backup(chance)

    def step(self, client: Client, chance: random.Random) -> None:
        if self._pending or time.time() >= self._next_at:
            super().step(client, chance)

    def script(self, chance: random.Random) -> Sequence[str]:
        self._next_at = _near_a_backup(chance)
        return chance.choice(LONG_MIGRATIONS)


def _near_a_backup(chance: random.Random) -> float:
    return (time.time() // BACKUP_SECONDS + chance.randint(1, 3)) * BACKUP_SECONDS + chance.uniform(0, 2)


class Orders(Workload):
    """An application writes to the table that is migrated, and reads its own write."""

    DATABASE = "shop"
    CLIENTS = 2
    RISKS = Risks(conflicts=True, failover={1180})
    """Before MariaDB 11.5, the log may not show whose write with autocommit it has."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._ledger = Ledger()

    def step(self, client: Client, chance: random.Random) -> None:
        with self._ledger.writing() as token:
            rows(client, f"INSERT INTO orders (token, customer_id) VALUES ({token}, {chance.randint(1, 50)})")
        order = client.insert_id()
        assert rows(client, f"SELECT token FROM orders WHERE id = {order}") == [(token,)], order

    async def check(self, leader: int) -> None:
        self._ledger.check(await self.rows_on(leader, "SELECT token FROM orders WHERE token > 0"))


class Exports(Workload):
    """A slow reader makes a migration wait with its copy of the table, as the size of a table would."""

    DATABASE = "shop"
    PAUSE_SECONDS = 1.0

    def step(self, client: Client, chance: random.Random) -> None:
        rows(client, "BEGIN")
        rows(client, "SELECT /* wolfscale_consistency = leader */ COUNT(*) FROM orders WHERE token < 0")
        self.stopping.wait(chance.uniform(0.5, 3))
        rows(client, "COMMIT")


class Accounts(Scripted):
    """Accounts are created, changed and dropped; a login must then end as it does on the plain server."""

    USERS = tuple(f"{ACCOUNT_PREFIX}{number}" for number in range(3))
    PASSWORDS = ("first-password", "second-password")
    SCHEMA = (
        f"DROP USER IF EXISTS {', '.join(USERS)}",
        "DROP DATABASE IF EXISTS vault",
        "CREATE DATABASE vault",
        "CREATE TABLE vault.secrets (id INT PRIMARY KEY) SELECT 1 AS id",
    )
    DATABASE = "vault"
    PAUSE_SECONDS = 2.0

    def script(self, chance: random.Random) -> Sequence[str]:
        self._user = user = chance.choice(self.USERS)
        granted = f"SELECT ON {chance.choice(('vault.*', 'vault.secrets'))}"
        changes = (
            [f"GRANT {granted} TO {user}"],
            [f"GRANT {granted} TO {user}", f"REVOKE {granted} FROM {user}"],
            [f"ALTER USER {user} IDENTIFIED BY '{chance.choice(self.PASSWORDS)}'"],
            [f"ALTER USER {user} ACCOUNT {chance.choice(('LOCK', 'UNLOCK'))}"],
            [f"DROP USER IF EXISTS {user}"],
        )
        return [
            f"CREATE USER IF NOT EXISTS {user} IDENTIFIED BY '{self.PASSWORDS[0]}'",
            *chance.choice(changes),
        ]

    def step(self, client: Client, chance: random.Random) -> None:
        term = self.stage.term_of(client, began := time.time())
        super().step(client, chance)
        password = chance.choice(self.PASSWORDS)
        logins = (
            partial(self.stage.cluster.clients.connect, last_attempt().node, read_timeout=int(3 * TIMEOUT)),
            partial(pymysql.connect, host=LOOPBACK, port=self.stage.oracle.port),
        )
        found, wanted = (self._try(log_in, password) for log_in in logins)
        if found != wanted:
            # This waits until the node knows of the leader that it may have missed.
            rows(client, "SELECT /* wolfscale_consistency = leader */ id FROM secrets")
            assert self.stage.may_have_old_accounts(client, term, began, refuses_login=found in REFUSALS), (
                f"{self._user} with {password} gets {found}, and {wanted} on a plain server"
            )
            self.stage.availability.count("old accounts")

    def _try(self, log_in: Callable[..., Client], password: str) -> object:
        try:
            with log_in(user=self._user, password=password, database=None) as client:
                return rows(client, "SELECT id FROM vault.secrets")
        except pymysql.MySQLError as error:
            if is_of_faults(error.args):
                raise
            # For an account that does not exist, a server gives the error of a random one that does.
            return 1045 if error.args[0] == 1698 else error.args[0]

    def compared(self, found: Contents) -> Contents:
        """Return the accounts' names and grants; the times of their changes differ."""
        places = {"mysql.global_priv": (0, 1), "mysql.db": (0, 1, 2, 3), "mysql.tables_priv": (1, 2, 3, 5)}
        return {
            label: [
                [row[place] for place in places[label]] for row in found[label] if ACCOUNT_PREFIX in repr(row)
            ]
            for label in places
        }
