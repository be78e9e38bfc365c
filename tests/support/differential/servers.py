"""The servers of a differential test are a cluster, and a plain MariaDB as its oracle."""

from collections import Counter
from collections.abc import AsyncIterator, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from functools import partial

import trio

from tests.support.cluster.http import Http
from tests.support.cluster.proxy import standalone_proxy
from tests.support.cluster.under_test import WORKERS, ClusterUnderTest
from tests.support.differential import schema, stops
from tests.support.differential.allowances import FINAL_ROWS
from tests.support.differential.brakes import Brakes
from tests.support.differential.program import Loss
from tests.support.differential.statements import PROBE
from tests.support.forked_nodes import run_command
from tests.support.mariadb import ScratchMariaDB
from tests.support.proxy.raw_client import MODERN_CLIENT
from tests.support.waiting import TIMEOUT, until
from wolfscale.demo.accounts import ACCOUNT, DATABASE, PASSWORD, account_statements, database_statement
from wolfscale.demo.conditions import writable_node
from wolfscale.demo.plan import LOOPBACK
from wolfscale.mysql.client import Connection, Row
from wolfscale.proxy.relay import fast_path

ORACLE = 0
"""This number stands for the plain MariaDB among the numbers of the nodes."""
STANDALONE = -1
"""This one stands for the proxy of `Servers.with_standalone_proxy`."""
COUNTERS = (
    "relayed_statements",
    "planned_reads",
    "local_transaction_reads",
    "transactions_replayed",
    "transactions_lost",
)

_WAIT_MS = int(TIMEOUT * 1000)
_SETTINGS = {
    # A strong read that waits long enough is a local one.
    "proxy": {"workers": WORKERS, "read_wait_ms": _WAIT_MS, "write_wait_ms": _WAIT_MS},
    # A comparison would take metadata locks.
    "cluster": {"verify_percent": 0},
}
_ORACLE_OPTIONS = (
    "--log-bin=bin",
    "--binlog-format=ROW",
    "--innodb-flush-log-at-trx-commit=0",
    "--max-connections=1000",
)
_MARKED = "last_to_release"


class Servers:
    """This class prepares databases on both sides, reads their rows, and takes the leader away.

    Attributes:
        places: the numbers of the nodes, with the leader first, as of the last `wait_ready`.
        brakes: the means to keep followers behind.
        directory: the cluster's directory, which has the sockets of `stops`.
        reached: how often each kind of event has met a stopped read, by its way and its situation.
    """

    def __init__(self, cluster: ClusterUnderTest, oracle: ScratchMariaDB) -> None:
        self.places: list[int] = []
        self.brakes = Brakes(cluster, self.query)
        self.directory = cluster.plan.directory
        self.reached: Counter[tuple[str, str, str]] = Counter()
        self._cluster = cluster
        self._ports = {ORACLE: oracle.port}
        self._own: dict[int, Connection] = {}
        self._own_turn = trio.Lock()
        self._applied: dict[int, list[Row]] = {}
        self._calm: dict[int, list[Row]] = {}
        self._of_probes: Counter[str] = Counter()
        self._fresh: dict[str, set[str]] = {}
        self._counts_of_killed: Counter[str] = Counter()

    async def connect(self, number: int, database: str, capabilities: int, user: str = ACCOUNT) -> Connection:
        """Log in to a node's proxy or to the oracle."""
        port = self._ports.get(number) or self._cluster.node(number).mysql_port
        return await Connection.connect(
            user=user,
            password=PASSWORD,
            host=LOOPBACK,
            port=port,
            database=database,
            capabilities=capabilities,
        )

    @asynccontextmanager
    async def with_standalone_proxy(self) -> AsyncIterator[None]:
        """Run a proxy without a MariaDB, which is patched as the nodes are."""
        async with standalone_proxy(self._cluster, patch=self._cluster.patch, read_wait_ms=_WAIT_MS) as proxy:
            self._ports[STANDALONE] = proxy.port
            yield

    async def wait_ready(self) -> None:
        """Wait until all nodes serve."""
        await self._cluster.wait_serving()
        leader = await self._cluster.wait_writable()
        self.places = [leader, *self._cluster.followers(leader)]

    async def prepare(self, database: str, changing: Iterable[str]) -> None:
        """Give a database its first contents on both sides, for a program that may reshape these tables.

        DDL is slow, so the other tables will only get their values back.
        """
        is_new = database not in self._fresh
        statements = [f"CREATE DATABASE {database} CHARACTER SET utf8mb4"] * is_new
        statements += [f"USE {database}", "SET foreign_key_checks = 0"]
        rows = []
        for table, creation in schema.TABLES.items():
            if is_new or table not in self._fresh[database]:
                statements += creation
                rows.append(f"INSERT INTO {table} VALUES {schema.ROWS}")
            else:
                rows.append(f"UPDATE {table} SET n = 10 * id WHERE NOT n <=> 10 * id")
        if is_new or "replaced" not in self._fresh[database]:
            statements.append(schema.REPLACED_VIEW)
        # A trigger of a later table changes an earlier one.
        statements += [*schema.PROGRAMS * is_new, "BEGIN", *reversed(rows), "COMMIT"]
        self._fresh[database] = {*schema.TABLES, "replaced"}.difference(changing)
        for number in (self.places[0], ORACLE):
            async with await self.connect(number, DATABASE, MODERN_CLIENT) as connection:
                for sql in statements:
                    await connection.query(sql)

    async def create_account(self, user: str, database: str) -> None:
        """Create an account with all privileges on a database, on both sides."""
        for number in (self.places[0], ORACLE):
            await self.query(number, f"GRANT ALL ON {database}.* TO {user} IDENTIFIED BY '{PASSWORD}'")

    async def wait_applied(self, number: int) -> None:
        """Wait until a node's MariaDB has all that is committed, if the oracle has committed anything new."""
        position = await self.query(ORACLE, "SELECT @@gtid_binlog_pos")
        if self._applied.get(number) != position:
            await self.query(number, "SELECT 1 FROM users")
            self._applied[number] = position

    async def wait_calm(self, number: int, *, is_stirred: bool) -> None:
        """Wait until a follower's transactions can read all tables locally, and defer their locks.

        Args:
            number: the follower's number.
            is_stirred: whether a statement since the last call may have made the leader demand locks.
        """
        leader, position = self.places[0], await self.query(ORACLE, "SELECT @@gtid_binlog_pos")
        if self._calm.get(number) == position and not is_stirred:
            return
        if not self._calm:
            for table in ("probe", "owed"):
                await self.query(leader, f"CREATE OR REPLACE TABLE {table} (n INT PRIMARY KEY) SELECT 0 n")
        await self.query(leader, "UPDATE owed SET n = n + 1")
        held = "SELECT 1 FROM information_schema.metadata_lock_info WHERE table_name = 'owed'"
        before = await self._counts_of_own_worker(number)

        async def defers_its_locks() -> bool:
            for sql in ("BEGIN", "SELECT n FROM probe", "SELECT n FROM owed"):
                await self.query(number, sql)
            is_locked = await self.query(leader, held)
            await self.query(number, "COMMIT")
            return not is_locked

        await until(defers_its_locks)
        self._calm[number] = position
        self._of_probes += await self._counts_of_own_worker(number) - before

    async def rows(self, number: int, database: str) -> dict[str, list[Row]]:
        """Return the committed rows of each table on one server."""
        queries = (FINAL_ROWS.format(table=f"{database}.{table}") for table in schema.TABLES)
        union = " UNION ALL ".join(f"SELECT {n}, t.* FROM ({sql}) t" for n, sql in enumerate(queries))
        rows = await self.query(number, f"{union} ORDER BY 1, 2, 3")
        return {name: [row[1:] for row in rows if row[0] == str(n)] for n, name in enumerate(schema.TABLES)}

    async def lose_leader(self, loss: Loss) -> None:
        """Take the leader away. After a kill, the next statements meet a cluster without a leader.

        If followers are held, this waits for the next leader, and only that one catches up.
        """
        cluster, (leader, successor, _) = self._cluster, self.places
        term = (await cluster.status_of(leader)).term if self.brakes.are_on else 0
        if loss is Loss.SWITCHOVER:
            self.brakes.release(successor)
            await Http(cluster).done(leader, "/cluster/leader", {"to": cluster.node(successor).name})
        elif loss is Loss.KILL:
            self._counts_of_killed += await self._counts_of(leader)
            if leader in self._own:
                await self._own.pop(leader).aclose()
            for tables in self._fresh.values():
                tables.discard("myisam")
            processes = cluster.process_ids(leader)
            cluster.kill_together([leader])
            await cluster.wait_dead(processes)
            cluster.launch(leader)
        if loss is not Loss.NONE and self.brakes.are_on:
            await until(lambda: self._has_leader_after(term), "the next leader")
            self.brakes.on_loss()

    async def release_idle_sessions(self) -> None:
        """Make the proxies ask each idle session to give its connections back."""
        leader, *followers = self.places
        await self.query(leader, f"CREATE DATABASE IF NOT EXISTS {_MARKED}")
        async with AsyncExitStack() as stack:
            # A worker asks the longest idle first, so these sessions are the last.
            for number in followers * 2 * WORKERS:
                session = await stack.enter_async_context(await self.connect(number, _MARKED, MODERN_CLIENT))
                await session.query(PROBE)
            await self._reload(server_connections=1)
            marked = f"SELECT 1 FROM information_schema.processlist WHERE db = '{_MARKED}'"
            await self._cluster.wait_row_count(leader, marked, 0)
            await self._reload()

    async def _reload(self, **proxy: int) -> None:
        for node in map(self._cluster.node, self.places):
            self._cluster.plan.write_node(replace(node, settings={**node.settings, "proxy": proxy}))
            code, _, errors = await run_command("reload", "--config", str(node.config_path))
            assert not code, errors

    async def _has_leader_after(self, term: int) -> bool:
        found = await self._cluster.statuses()
        for number, status in found.items():
            if status and status.term > term and status.role == "leader":
                self.brakes.release(number)
                self.places = [number, *self._cluster.followers(number)]
                return writable_node(found) == number
        return False

    async def counts(self) -> Counter[str]:
        """Return the sums of the proxies' counters."""
        counts = sum([await self._counts_of(number) for number in self.places], self._counts_of_killed)
        return counts - self._of_probes

    async def aclose(self) -> None:
        """Close the connections that are not a program's."""
        self.brakes.close()
        for connection in self._own.values():
            await connection.aclose_forcefully()

    async def _counts_of(self, number: int) -> Counter[str]:
        counters = await self._cluster.proxy_counters(number)
        return Counter({name: counters[name] for name in COUNTERS})

    async def _counts_of_own_worker(self, number: int) -> Counter[str]:
        status = dict(await self.query(number, "SHOW WOLFSCALE STATUS"))
        return Counter({name: int(status[f"Wolfscale_{name}"]) for name in COUNTERS})

    async def query(self, number: int, sql: str) -> list[Row]:
        """Run a statement on a connection that belongs to no program, and sees all commits."""
        # Reads that were stopped for a loss go on together.
        async with self._own_turn:
            if number not in self._own:
                self._own[number] = await self.connect(number, DATABASE, MODERN_CLIENT)
                if number != ORACLE:
                    await self._own[number].query("SET wolfscale_consistency = 'strong'")
            return (await self._own[number].query(sql)).rows


def _forbid_plans() -> None:
    fast_path.cached_route_for = lambda *_: None


@asynccontextmanager
async def running_servers(*, has_plans: bool = True, has_stops: bool = False) -> AsyncIterator[Servers]:
    """Run a cluster and its oracle. An exception leaves the nodes' files and logs in place."""
    cluster = ClusterUnderTest(settings=_SETTINGS)
    cluster.patch = None if has_plans else _forbid_plans
    if has_stops:
        cluster.patch = partial(stops.install, cluster.plan.directory)
    async with ScratchMariaDB(arguments=_ORACLE_OPTIONS, tcp=True) as oracle:
        oracle.execute("SET GLOBAL log_bin_trust_function_creators = 1")
        oracle.execute(database_statement(), *account_statements())
        servers = Servers(cluster, oracle)
        try:
            await cluster.start()
            await servers.wait_ready()
            yield servers
        except BaseException:
            print(f"the nodes' logs are in {cluster.plan.directory}")
            raise
        finally:
            with trio.CancelScope(shield=True):
                await servers.aclose()
                await cluster.stop()
    cluster.remove_files()
