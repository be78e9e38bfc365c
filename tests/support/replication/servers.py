"""Real MariaDB servers with a capture or behind a binlog server, for the tests of both."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import trio

from tests.support.contents import Contents, contents
from tests.support.mariadb import ScratchMariaDB
from tests.support.replication.memory_log import MemoryLog
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier
from wolfscale.replication.binlog_server.binlog_server import BinlogServer
from wolfscale.replication.capture.capture import Capture
from wolfscale.replication.mariadb.database import Database

TERM = 7
LIMIT_SECONDS = 60.0
TRANSIENT_ERRNOS = ("0", "2003", "2013")
"""No error, or one of a connection that the replica opens again."""
USER, PASSWORD = "feeder", "s3cret"

PRIMARY = (
    "--log-bin=bin",
    f"--server-id={TERM}",
    "--binlog-format=ROW",
    "--binlog-checksum=CRC32",
    "--gtid-strict-mode=1",
    "--rpl-semi-sync-master-enabled=1",
    "--rpl-semi-sync-master-wait-point=AFTER_SYNC",
    "--rpl-semi-sync-master-timeout=18446744073709551615",
    "--rpl-semi-sync-master-wait-no-slave=1",
    "--innodb-flush-log-at-trx-commit=2",
    "--sync-binlog=0",
    "--max-allowed-packet=1G",
    "--local-infile=1",
    "--event-scheduler=OFF",
)


def replica_arguments(number: int = 1) -> list[str]:
    return [
        "--log-bin=bin",
        f"--server-id={0x80000000 + number}",
        "--gtid-strict-mode=1",
        "--relay-log=relay",
        "--skip-slave-start",
        "--read-only=1",
        "--innodb-flush-log-at-trx-commit=2",
        "--max-allowed-packet=1G",
        "--slave-max-allowed-packet=1G",
        "--slave-net-timeout=60",
    ]


def connector(server: ScratchMariaDB) -> Callable[[], Any]:
    async def connect() -> Connection:
        return await server.connect()

    return connect


@asynccontextmanager
async def capturing(server: ScratchMariaDB, log: MemoryLog, **options: Any) -> AsyncIterator[Capture]:
    """A capture that runs and is registered."""
    options.setdefault("term", TERM)
    options.setdefault("start", None)
    options.setdefault("connect", connector(server))
    capture = Capture(log=log, **options)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(capture.run)
        with trio.fail_after(LIMIT_SECONDS):
            await capture.wait_registered()
        yield capture
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def serving_binlog(log: MemoryLog, **options: Any) -> AsyncIterator[BinlogServer]:
    binlog_server = BinlogServer(log, user=USER, password=PASSWORD, **options)
    async with trio.open_nursery() as nursery:
        await nursery.start(binlog_server.run)
        yield binlog_server
        nursery.cancel_scope.cancel()


async def follow(server: ScratchMariaDB, binlog_server: BinlogServer, *, position: str = "") -> None:
    """Have a replica follow a binlog server from a position."""
    assert binlog_server.address is not None
    host, port = binlog_server.address
    async with await server.connect() as admin:
        await admin.query("STOP SLAVE")
        await admin.query("RESET SLAVE ALL")
        await admin.query(f"SET GLOBAL gtid_slave_pos='{position}'")
        await admin.query(
            f"CHANGE MASTER TO MASTER_HOST='{host}', MASTER_PORT={port}, MASTER_USER='{USER}', "
            f"MASTER_PASSWORD='{PASSWORD}', MASTER_USE_GTID=slave_pos, MASTER_SSL=0, "
            "MASTER_CONNECT_RETRY=1"
        )
        await admin.query("START SLAVE")


async def applied(server: ScratchMariaDB, sequence: int) -> None:
    """Wait until a replica has applied a group."""
    async with await server.connect() as admin:
        for _ in range(int(LIMIT_SECONDS)):
            if await admin.value(f"SELECT MASTER_GTID_WAIT('0-1-{sequence}', 1)") == "0":
                return
            status = (await admin.query("SHOW SLAVE STATUS")).mappings()[0]
            errors = {
                name: value
                for name, value in status.items()
                if "Errno" in name and value not in TRANSIENT_ERRNOS
            }
            assert not errors, f"{errors} {status['Last_IO_Error']} {status['Last_SQL_Error']}"
    raise AssertionError(f"sequence {sequence} was not applied in time")


async def run(server: ScratchMariaDB, *statements: str, database: str | None = None) -> str | None:
    """Run statements on a connection of their own; the first value of the last one."""
    async with await server.connect(database=database) as connection:
        value = None
        for statement in statements:
            value = await connection.value(statement)
        return value


async def contents_of(server: ScratchMariaDB | Database, schema: str | None = None) -> Contents:
    """Return what `contents` finds on a server; with a schema, only about the objects of that."""
    async with await server.connect() as connection:

        async def rows_of_each(statements: list[str]) -> list[list[tuple[Any, ...]]]:
            return [(await connection.query(statement)).rows for statement in statements]

        found = await contents(rows_of_each)
    if schema is None:
        return found
    return {label: value for label, value in found.items() if f" of {identifier(schema)}." in label}


async def waiting_commits(database: Database) -> int:
    """Return how many sessions wait for an ACK."""
    [(_, count)] = (await database.query("SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_master_wait_sessions'")).rows
    return int(count or 0)
