"""Sources for imports, and a target that is one plain MariaDB."""

import os
import subprocess
from contextlib import asynccontextmanager
from pathlib import Path

from tests.support.mariadb import ScratchMariaDB
from wolfscale.cluster.client.target import SESSION
from wolfscale.importing.node.ddl_checks import checked_ddl
from wolfscale.importing.records import CREATE_TABLE
from wolfscale.importing.source import Source
from wolfscale.mysql.prepared_client import BULK_CAPABILITIES
from wolfscale.mysql.transport import PacketStream
from wolfscale.replication.mariadb.schema import GLOBAL_SETTINGS

UNPACKED = os.environ.get("WOLFSCALE_TEST_SOURCE", "")
"""Sources are of the release whose packages are unpacked here, such as /opt/older-mariadb."""
SOURCE_ARGUMENTS = ("--log-bin=bin", "--server-id=1", "--binlog-format=ROW", "--character-set-server=utf8mb4")
USER, PASSWORD = "mover", "the source's pässword"
PRIVILEGES = "SELECT, SHOW VIEW, TRIGGER, EVENT, REPLICATION SLAVE, REPLICATION CLIENT"


class _UnpackedMariaDB(ScratchMariaDB):
    """A server of the release in `UNPACKED`."""

    def command(self, *extra):
        _, first, *rest = super().command(*extra)
        return [*self._program("sbin/mariadbd"), first, f"--basedir={UNPACKED}/usr", *rest]

    def start(self, *extra):
        if not self.data_directory.exists():
            options = [f"--basedir={UNPACKED}/usr", f"--datadir={self.data_directory}", "--user=mysql"]
            options += ["--auth-root-authentication-method=normal", "--skip-test-db"]
            command = [*self._program("bin/mariadb-install-db"), "--no-defaults", *options]
            subprocess.run(command, check=True, capture_output=True)
        super().start(*extra)

    @staticmethod
    def _program(path):
        libraries = ":".join(map(str, Path(UNPACKED).glob("usr/lib/*-linux-gnu")))
        return "env", f"LD_LIBRARY_PATH={libraries}", f"{UNPACKED}/usr/{path}"


def source_server(*arguments):
    """A server, not yet started, whose binary log an import can follow."""
    kind = _UnpackedMariaDB if UNPACKED else ScratchMariaDB
    return kind(arguments=[*SOURCE_ARGUMENTS, *arguments], tcp=True)


def as_source(server):
    """Make the account that the manual asks for, and return the settings that lead to it."""
    password = PASSWORD.replace("'", "''")
    server.execute(
        f"CREATE USER IF NOT EXISTS {USER} IDENTIFIED BY '{password}'", f"GRANT {PRIVILEGES} ON *.* TO {USER}"
    )
    return Source(host="127.0.0.1", port=server.port, user=USER, password=PASSWORD)


def watched(connection, after):
    """Make a connection await `after` with itself and the text of each statement that has run."""
    exchange, sent = connection.exchange, []

    class Packets(PacketStream):
        async def command(self, payload):
            sent.append(payload[1:])
            await super().command(payload)

    @asynccontextmanager
    async def watched_exchange():
        async with exchange() as current:
            sent.clear()
            yield current
        await after(connection, sent[0].decode(errors="surrogateescape"))

    connection.packets, connection.exchange = Packets(connection.packets.stream), watched_exchange
    return connection


class PlainTarget:
    """A `Target` for the tests that need no cluster."""

    def __init__(self, server):
        self.server = server
        server.execute("CREATE DATABASE IF NOT EXISTS wolfscale", CREATE_TABLE, GLOBAL_SETTINGS)

    async def connect(self):
        connection = await self.server.connect(capabilities=BULK_CAPABILITIES)
        await connection.query(SESSION)
        return connection

    @asynccontextmanager
    async def marked_ddl(self, connection, tables=None):
        yield

    async def checked(self, connection, ddl):
        return await checked_ddl(connection, ddl, "wolfscale")

    async def has_defined(self, *, term, connection_id, after):
        return None
