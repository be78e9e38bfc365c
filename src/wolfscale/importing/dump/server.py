"""A temporary server without networking takes a whole dump, its schema `mysql` too, and runs no event."""

import os
import re
import subprocess
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial

import trio

from wolfscale.host.children import Child, in_own_thread, run_to_end, spawn
from wolfscale.importing.dump.file import DumpFile, FlushBeforeViews
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.keys import USER
from wolfscale.importing.source import Source
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.mysql.literals import literal
from wolfscale.replication.mariadb.schema import SCHEMA
from wolfscale.replication.mariadb.server.data_directory import password_hash
from wolfscale.replication.mariadb.server.managed import ManagedServer, find_program
from wolfscale.replication.mariadb.server.process import POLL_SECONDS, LogTail, excerpt
from wolfscale.replication.recovery.backup_programs import beside

MAX_WARNINGS = 20
_LINE_BYTES = 500
_SERVER = (
    *("--event-scheduler=OFF", "--skip-networking", "--local-infile=0"),
    # Otherwise the DROP and CREATE of a routine would change the dump's grants on it.
    "--automatic-sp-privileges=0",
    # The copy takes the positions of its snapshots from the binary log, in which the load writes nothing.
    *("--log-bin=bin", "--server-id=1", "--binlog-format=ROW", "--log-bin-trust-function-creators"),
    *("--max-allowed-packet=1G", "--max-heap-table-size=1T", "--innodb-strict-mode=0"),
    *("--wait-timeout=31536000", "--max-connections=1000", "--strict-password-validation=0"),
    *("--innodb-flush-log-at-trx-commit=0", "--innodb-doublewrite=0"),
)
_CLIENT = (
    # In binary mode the client runs no command of the shell, and changes no line end.
    *("--binary-mode", "--comments", "--show-warnings", "--skip-reconnect", "--local-infile=0"),
    *("--max-allowed-packet=1G", "--default-character-set=utf8mb4"),
    # At the true time, CREATE EVENT would drop an event whose time has passed since the dump.
    "--init-command=SET sql_log_bin=0, sql_notes=0, timestamp=1",
)
# Every dump has values for generated columns (1906), and may have deprecated syntax (1287).
_WARNING = re.compile(r"Warning \(Code (?!1906|1287|1105\): Event scheduler)")
_READING = "SELECT, SHOW VIEW, TRIGGER, EVENT, EXECUTE, REPLICATION SLAVE, REPLICATION CLIENT"


class DumpServer:
    """A dump server has the contents of one dump.

    Attributes:
        session: a session with all privileges, whatever accounts the dump has.
        warnings: the first distinct warnings of the load, and "and more" if there were others.
    """

    def __init__(self, like: ManagedServer, session: Connection) -> None:
        self.session = session
        self.warnings: list[str] = []
        self._like = like
        self._error = ""

    async def load(self, dump: DumpFile, progress: Callable[[int, int], None]) -> Source:
        """Run a dump's statements, and return the source that has their result.

        Raises:
            ImportFailed: the dump is incomplete, or one of its statements has failed.
        """
        client = await in_own_thread(
            spawn,
            await self._command("mariadb", *_CLIENT),
            owner=self._like.owner,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            variables={"MYSQL_PWD": self._like.account.password},
            working_directory="/",
        )
        is_sent, flush = False, FlushBeforeViews()

        async def feed() -> None:
            nonlocal is_sent
            assert client.stdin is not None
            with suppress(trio.BrokenResourceError), client.stdin:
                async with trio.lowlevel.FdStream(os.dup(client.stdin.fileno())) as stream:
                    await dump.send(lambda piece: stream.send_all(flush.add_to(piece)), progress)
                    is_sent = True

        try:
            async with beside(feed):
                await self._read_output(client)
                code = await client.wait()
        finally:
            await client.end()
        if code or not is_sent:
            raise ImportFailed(
                f"MariaDB cannot load {dump.name}: "
                f"{self._error or f'its client has exited with code {code}'}. The dump must name its "
                "databases, and be of MariaDB 10.6 or later but no newer than this one"
            )
        await self._admit_reader()
        like = self._like
        return Source(
            host=like.socket_path, port=0, user=USER, password=like.account.password, dump=dump.name
        )

    async def _read_output(self, client: Child) -> None:
        """Keep the client's error and warnings; it also prints a failed statement, of any length."""
        assert client.stdout is not None
        rest = b""
        async with trio.lowlevel.FdStream(os.dup(client.stdout.fileno())) as stream:
            async for piece in stream:
                *lines, rest = (line[:_LINE_BYTES] for line in (rest + piece).split(b"\n"))
                for line in (each.decode(errors="replace") for each in lines):
                    if line.startswith("ERROR"):
                        self._error = line
                    elif _WARNING.match(line) and line not in self.warnings:
                        is_full = len(self.warnings) >= MAX_WARNINGS
                        self.warnings[MAX_WARNINGS:] = ["and more" if is_full else line]

    async def _admit_reader(self) -> None:
        """Put the dump's accounts into effect, upgrade its system tables, and add the import's account."""
        name, account, query = f"{USER}@localhost", self._like.account, self.session.query
        await query("FLUSH PRIVILEGES")
        await query(f"CREATE OR REPLACE USER {name} IDENTIFIED BY PASSWORD {literal(password_hash(account))}")
        await query(f"GRANT ALL ON *.* TO {name} WITH GRANT OPTION")
        code, output = await run_to_end(
            await self._command("mariadb-upgrade", "--upgrade-system-tables", "--force", "--silent"),
            working_directory="/",
            variables={"MYSQL_PWD": account.password},
        )
        if code:
            raise ImportFailed(f"mariadb-upgrade cannot use the dump's schema mysql: {excerpt(output)}")
        await query(f"REVOKE ALL, GRANT OPTION FROM {name}")
        await query(f"GRANT {_READING} ON *.* TO {name}")

    async def _command(self, name: str, *options: str) -> list[str]:
        program = await trio.to_thread.run_sync(find_program, name, self._like.program)
        # MYSQL_HOST in the environment must not lead the dump to another server.
        place = "--host=localhost", "--protocol=socket", f"--socket={self._like.socket_path}"
        return [str(program), "--no-defaults", *place, f"--user={USER}", "--skip-ssl", *options]


@asynccontextmanager
async def dump_server(like: ManagedServer) -> AsyncIterator[DumpServer]:
    """Yield an empty server, which is killed afterwards or with this process.

    Args:
        like: the server whose program, options, account `USER` and empty directory are used.

    Raises:
        WolfScaleError: the server does not start, or ends during the block.
    """
    await like.create_data()
    arguments = [
        *(str(like.program), "--no-defaults", *like.options.extra, *_SERVER),
        *(
            f"--datadir={like.data_directory}",
            f"--socket={like.socket_path}",
            f"--log-error={like.error_log}",
        ),
        *(f"--{option}={like.temporary_directory}" for option in ("tmpdir", "secure-file-priv")),
        f"--innodb-buffer-pool-size={like.options.buffer_pool_mb}M",
    ]
    child = await in_own_thread(spawn, arguments, owner=like.owner, own_group=True, working_directory="/")
    try:
        async with beside(partial(_watch, child, like)), await _first_session(like) as session:
            await session.query("SET sql_log_bin=0")
            await session.query(f"DROP DATABASE {SCHEMA}")
            yield DumpServer(like, session)
    finally:
        await child.end()


async def _first_session(like: ManagedServer) -> Connection:
    while True:
        with suppress(ConnectionLost):
            return await Connection.connect(
                user=USER, password=like.account.password, socket_path=like.socket_path
            )
        await trio.sleep(POLL_SECONDS)


async def _watch(child: Child, like: ManagedServer) -> None:
    code = await child.wait()
    text = await trio.to_thread.run_sync(lambda: LogTail(like.error_log, whole=True).read())
    raise ImportFailed(f"the temporary MariaDB server has exited with code {code}:\n{excerpt(text)}")
