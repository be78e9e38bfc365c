"""What a replica sets before it asks for the log has the effect that it has on a plain MariaDB."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest
import trio

from tests.support.cluster.outside import ACCOUNT, PASSWORD
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.mariadb import ScratchMariaDB
from tests.support.waiting import TIMEOUT, until
from wolfscale.mysql.binlog.header import HEADER_BYTES, EventType, parse_header
from wolfscale.mysql.client import Connection
from wolfscale.mysql.commands import BinlogDump
from wolfscale.mysql.results import parse_error

pytestmark = pytest.mark.cluster

WRITES = (
    "CREATE DATABASE IF NOT EXISTS demo",
    "CREATE OR REPLACE TABLE demo.invoices (name BINARY(7) PRIMARY KEY) COMMENT 'write 1'",
    "INSERT INTO demo.invoices VALUES ('write 2')",
    "INSERT INTO demo.invoices VALUES ('write 3')",
    "ALTER TABLE demo.invoices COMMENT 'write 4'",
    "DELETE FROM demo.invoices",
)
POSITIONS = ("SELECT @@last_gtid", "SHOW MASTER STATUS")


@dataclass(frozen=True, slots=True, kw_only=True)
class Primary:
    """A primary has run `WRITES`; the lists have the position after each of them."""

    port: int | None
    gtids: list[str]
    files: list[tuple[Any, ...]]


@pytest.fixture(scope="module")
def plain() -> Iterator[ScratchMariaDB]:
    arguments = ("--server-id=1", "--log-bin=binlog", "--binlog-format=ROW")
    with ScratchMariaDB(arguments=arguments, tcp=True) as server:
        server.execute("SET sql_log_bin = 0", *ACCOUNT)
        yield server


async def primaries(cluster: ClusterUnderTest, plain: ScratchMariaDB) -> list[Primary]:
    """The plain server, and a follower of the cluster."""
    statements = [statement for write in WRITES for statement in (write, *POSITIONS)]
    await cluster.on_writable(ACCOUNT)
    ours = await cluster.on_writable(statements)
    async with await plain.connect() as connection:
        theirs = [(await connection.query(statement)).rows for statement in statements]
    follower = cluster.node(cluster.followers(await cluster.wait_writable())[0])
    return [
        Primary(
            port=port, gtids=[rows[0][0] for rows in found[1::3]], files=[rows[0] for rows in found[2::3]]
        )
        for port, found in ((plain.port, theirs), (follower.mysql_port, ours))
    ]


async def dump(primary: Primary, settings: str, server_id: int = 1000001) -> list[str]:
    """Which writes a reader gets after it has made these settings, and how its dump ends."""
    seen: list[str] = []
    async with await Connection.connect(
        user="outside", password=PASSWORD, host="127.0.0.1", port=primary.port
    ) as connection:
        await connection.query("SET @mariadb_slave_capability = 4, @master_binlog_checksum = 'CRC32'")
        await connection.query(f"SET {settings.format(*primary.gtids)}")
        await connection.packets.command(BinlogDump(server_id=server_id).build())
        with trio.fail_after(TIMEOUT):
            while (packet := await connection.packets.read())[0] == 0:
                event = bytes(packet[1:])
                seen += re.findall(r"write \d", event.decode("latin1"))
                if parse_header(event).type == EventType.GTID_LIST and event[HEADER_BYTES + 3]:
                    seen.append(f"flags {event[HEADER_BYTES + 3]}")
    return [*seen, f"error {parse_error(packet).errno}" if packet[0] == 0xFF else "end"]


def knows_before(server: ScratchMariaDB) -> bool:
    return bool(server.execute("SELECT 1 FROM information_schema.keywords WHERE word = 'SQL_BEFORE_GTIDS'"))


async def test_dump_has_the_writes_and_the_end_of_a_plain_server_s(
    cluster: ClusterUnderTest, plain: ScratchMariaDB
) -> None:
    theirs, ours = await primaries(cluster, plain)
    for start in ("{0}", "{2}", "{5}"):
        for end in ("{1}", "{2}", "{3}", "{4}", "{5}", ""):
            for before in range(1 + knows_before(plain)):
                settings = (
                    f"@slave_connect_state = '{start}', @slave_until_gtid = '{end}', "
                    f"@slave_gtid_until_before_gtids = {before}"
                )
                assert await dump(ours, settings) == await dump(theirs, settings), settings
    for more in (
        "@slave_gtid_strict_mode = 1, @slave_gtid_ignore_duplicates = 1",
        "@slave_gtid_strict_mode = 1, @slave_connect_state = '0-1-999999', @slave_until_gtid = NULL",
        "@master_heartbeat_period = 1.5e9, @mariadb_slave_capability = 4.0, @rpl_semi_sync_slave = 'no'",
        "@master_heartbeat_period = -1",
        "@master_heartbeat_period = 0",
    ):
        settings = f"@slave_connect_state = '{{1}}', @slave_until_gtid = '{{3}}', {more}"
        assert await dump(ours, settings) == await dump(theirs, settings), settings
    assert await dump(ours, "@slave_connect_state = '{0}', @slave_until_gtid = 'x'") == ["error 1236"]
    tool = "@slave_connect_state = '{1}', @master_binlog_checksum = 'NONE'"
    assert await dump(ours, tool, server_id=0) == await dump(theirs, tool, server_id=0)


async def run_replica(replica: Connection, primary: Primary, condition: str) -> tuple[object, ...]:
    """Let a replica run from the first write until it stops; return its error and its rows."""
    for statement in (
        "STOP SLAVE",
        "RESET SLAVE",
        "CREATE OR REPLACE TABLE demo.invoices (name INT)",
        f"SET GLOBAL gtid_slave_pos = '{primary.gtids[0]}'",
        f"CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {primary.port}, MASTER_SSL = 0, "
        f"MASTER_USER = 'outside', MASTER_PASSWORD = '{PASSWORD}', MASTER_USE_GTID = slave_pos",
        f"START SLAVE UNTIL {condition.format(*primary.gtids, files=primary.files)}",
    ):
        await replica.query(statement)
    status: dict[str, str | None] = {}

    async def has_stopped() -> bool:
        status.update((await replica.query("SHOW SLAVE STATUS")).mappings()[0])
        return status["Slave_SQL_Running"] == "No" or status["Last_IO_Errno"] != "0"

    await until(has_stopped)
    rows = (await replica.query("SELECT * FROM demo.invoices")).rows
    return status["Last_IO_Error"] or status["Last_SQL_Error"], *(name for (name,) in rows)


async def test_replica_stops_before_the_mistake_as_with_a_plain_server(
    cluster: ClusterUnderTest, plain: ScratchMariaDB
) -> None:
    theirs, ours = await primaries(cluster, plain)
    conditions = [
        "master_gtid_pos = '{2}'",
        "master_log_file = '{files[2][0]}', master_log_pos = {files[2][1]}",
    ]
    if knows_before(plain):
        conditions += ["sql_before_gtids = '{3}'", "sql_after_gtids = '{2}'"]
    arguments = ("--server-id=1000001", "--replicate-wild-do-table=demo.invoices")
    async with ScratchMariaDB(arguments=arguments) as server, await server.connect() as replica:
        await replica.query("CREATE DATABASE demo")
        for condition in conditions:
            for primary in (theirs, ours):
                assert await run_replica(replica, primary, condition) == ("", "write 2"), condition

        [error] = await run_replica(replica, ours, "master_gtid_pos = '7-1-1'")
        assert "only in domain 0" in str(error)
        await replica.query("STOP SLAVE")
        await replica.query("SET GLOBAL replicate_events_marked_for_skip = FILTER_ON_MASTER")
        [error] = await run_replica(replica, ours, conditions[0])
        assert "skip_replication" in str(error)
