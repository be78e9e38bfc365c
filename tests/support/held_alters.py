"""These helpers keep an ALTER open on a server for as long as a test likes, without a large table."""

import subprocess
from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio

from tests.support.waiting import until
from wolfscale.app.admin import admin_connection_info
from wolfscale.demo.accounts import ACCOUNT, PASSWORD
from wolfscale.demo.conditions import level
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.mariadb_versions import can_alter_in_two_phases
from wolfscale.replication.mariadb.replica.replica_threads import BESIDE

HAS_TWO_PHASES = can_alter_in_two_phases(subprocess.getoutput("PATH=$PATH:/usr/sbin mariadbd --version"))
NEEDS_TWO_PHASES = pytest.mark.skipif(
    not HAS_TWO_PHASES, reason="this MariaDB is too old to run an ALTER beside its primary"
)
SCHEMA = (
    "CREATE OR REPLACE DATABASE shop COLLATE utf8mb4_general_ci",
    "USE shop",
    "CREATE TABLE up (id INT PRIMARY KEY)",
    "INSERT INTO up SELECT seq FROM seq_0_to_9",
    "CREATE TABLE t (id INT PRIMARY KEY, up INT, n INT, a VARCHAR(40), at TIMESTAMP NULL, "
    "CONSTRAINT of_up FOREIGN KEY (up) REFERENCES up (id) ON DELETE CASCADE)",
    "CREATE TABLE kid (id INT PRIMARY KEY, t INT, CONSTRAINT of_t FOREIGN KEY (t) REFERENCES t (id))",
    "CREATE TRIGGER g BEFORE UPDATE ON t FOR EACH ROW SET NEW.a = MD5(CONCAT(NEW.id, NEW.n))",
    "INSERT INTO t SELECT seq, seq % 10, seq, MD5(seq), FROM_UNIXTIME(1e9 + seq) FROM seq_1_to_200",
    "CREATE TABLE other (id INT PRIMARY KEY)",
)
COPY = "ALTER TABLE t MODIFY n BIGINT, ALGORITHM = COPY"
INDEX = "CREATE INDEX by_a ON t (a)"
PROCESSES = "SELECT id FROM information_schema.processlist WHERE "
BESIDE_LEADER = (
    f"{PROCESSES} info LIKE '{BESIDE}%' AND state REGEXP '^(altering table|Enabling keys|(After )?apply log)'"
)
"""The query finds a follower's ALTER that is at work or has done its work."""
_WAITS = "state = 'Waiting for table metadata lock'"


class HeldAlter:
    """An ALTER of the table shop.t has done its work, and waits for a reader's lock.

    Attributes:
        writer: a session whose open transaction may write to the table; None if the ALTER blocks writers.
        error: the ALTER's error, once it has ended.
    """

    def __init__(self, reader):
        self.writer = self.error = None
        self.ended = trio.Event()
        self._reader = reader

    async def release(self):
        """Let the ALTER go on."""
        if self.writer is not None:
            await self.writer.query("COMMIT")
        await self._reader.query("COMMIT")

    async def finish(self):
        """Let the ALTER end, and return its error number, or 0."""
        await self.release()
        await self.ended.wait()
        return 0 if self.error is None else self.error.errno


@asynccontextmanager
async def held_alter(connect, *statements, client=None):
    """Run statements of which the last is an ALTER, and hold that one at its end.

    The ALTER needs a strong lock at its start and at its end. It first waits for a writer; the sessions that
    queue behind it get their locks as soon as it has given up the first.

    Args:
        connect: opens a privileged connection to the primary.
        statements: the statements of the ALTER's session.
        client: opens that session, by default with `connect`.
    """
    async with (
        await connect() as watcher,
        await connect() as first,
        await connect() as reader,
        await connect() as writer,
        await (client or connect)() as altering,
        trio.open_nursery() as nursery,
    ):
        held, granted = HeldAlter(reader), set()

        async def alter():
            try:
                for statement in ("USE shop", "SET time_zone = DEFAULT", *statements):
                    await altering.query(statement)
            except (ServerError, ConnectionLost) as error:
                held.error = error
            held.ended.set()

        async def lock(connection, clause):
            try:
                for statement in ("USE shop", "BEGIN", f"SELECT 1 FROM t WHERE id < 0 {clause}"):
                    await connection.query(statement)
                granted.add(connection)
                if is_held:
                    await connection.query("COMMIT")
            except ServerError, ConnectionLost:
                pass  # the test has killed the server

        async def waits(connection):
            found = await watcher.query(f"{PROCESSES} id = {connection.connection_id} AND {_WAITS}")
            return bool(found.rows)

        async def is_queued(connection):
            return connection in granted or await waits(connection)

        async def alter_waits():
            own = f"{reader.connection_id}, {writer.connection_id}"
            found = await watcher.query(f"{PROCESSES} id NOT IN ({own}) AND {_WAITS}")
            assert not held.ended.is_set(), held.error
            return bool(found.rows)

        async def is_at_end():
            if reader not in granted or not await alter_waits():
                return False
            locks = f"information_schema.metadata_lock_info WHERE thread_id = {writer.connection_id}"
            found = await watcher.query(f"SELECT 1 FROM {locks} AND table_name = 't'")
            return writer in granted or not found.rows

        is_held = False
        await lock(first, "FOR UPDATE")
        nursery.start_soon(alter)
        await until(alter_waits)
        nursery.start_soon(lock, reader, "")
        await until(lambda: is_queued(reader))
        nursery.start_soon(lock, writer, "FOR UPDATE")
        await until(lambda: waits(writer))
        await first.query("COMMIT")
        await until(is_at_end)
        held.writer, is_held = writer if writer in granted else None, True
        yield held
        nursery.cancel_scope.cancel()


async def is_switched(member, value):
    """Return whether the server of a rig's member has this value of `binlog_alter_two_phase`."""
    return await member.database.value("SELECT @@GLOBAL.binlog_alter_two_phase") == value


def on_server(cluster, number):
    """Return how to connect to a node's own MariaDB."""
    socket_path, user, password = admin_connection_info(cluster.node(number).data_dir)
    return partial(Connection.connect, user=user, password=password, socket_path=socket_path)


@asynccontextmanager
async def altering(cluster, *statements, through=None):
    """Hold an ALTER on a cluster's leader until all followers run it; `through` names the client's node."""
    leader, client = await cluster.wait_writable(), None
    await until(partial(_is_true, cluster, leader, "SELECT @@GLOBAL.binlog_alter_two_phase"))
    if through is not None:
        port = cluster.node(through).mysql_port
        client = partial(Connection.connect, user=ACCOUNT, password=PASSWORD, host="127.0.0.1", port=port)
    async with held_alter(on_server(cluster, leader), *statements, client=client) as held:
        for number in set(cluster.numbers) - {leader}:
            await until(partial(_is_true, cluster, number, BESIDE_LEADER))
        yield held


async def _is_true(cluster, number, query):
    return any(value for [value] in await cluster.query(number, query))


async def assert_like_plain(cluster, plain, *statements):
    """Assert that all servers have the tables of a plain server after the schema and these statements."""
    await trio.to_thread.run_sync(plain.execute, *SCHEMA, *statements)
    await cluster.wait_for(level(*cluster.numbers), "all nodes to be level")
    for table in ("up", "t", "kid", "other"):
        for query in (f"SHOW CREATE TABLE shop.{table}", f"SELECT * FROM shop.{table} ORDER BY id"):
            expected = plain.execute(query)
            for number in cluster.numbers:
                assert await cluster.query(number, query) == expected
    for number in cluster.numbers:
        await until(partial(_has_no_copy, cluster.node(number).data_dir))


async def _has_no_copy(directory):
    return not await trio.to_thread.run_sync(any, directory.glob("*/*/#sql-alter*"))
