"""A temporary server without networking takes a whole dump, its schema `mysql` too, and runs no event."""

import os
import re
import subprocess
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from functools import partial

import trio

from wolfscale.host.children import Child, in_own_thread, run_to_end, spawn
from wolfscale.importing.dump.additions import Additions
from wolfscale.importing.dump.file import DumpFile
from wolfscale.importing.dump.settings import Settings, adopt, put_back
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.keys import USER
from wolfscale.importing.source import Source
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.replication.mariadb.schema import SCHEMA
from wolfscale.replication.mariadb.server.data_directory import password_hash
from wolfscale.replication.mariadb.server.managed import ManagedServer, find_program
from wolfscale.replication.mariadb.server.process import POLL_SECONDS, LogTail, excerpt
from wolfscale.replication.recovery.backup_programs import beside

MAX_WARNINGS = 20
_LINE_BYTES = 500
_LOADER = "root"
"""As after `sudo mariadb < dump`, this user is the definer of all that names none."""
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
    "--init-command=SET sql_log_bin=0",
)
# Every dump has values for generated columns (1906), and may have deprecated syntax (1287). The note 1588
# says that an event is dropped, since its time has passed.
_WARNING = re.compile(r"Warning \(Code (?!1906|1287|1105\): Event scheduler)|Note \(Code 1588")
_READING = "SELECT, SHOW VIEW, TRIGGER, EVENT, EXECUTE, REPLICATION SLAVE, REPLICATION CLIENT"


class DumpServer:
    """A dump server has the contents of one dump.

    Attributes:
        session: a session with all privileges, whatever accounts the dump has, and MariaDB's defaults.
        operator: such a session with the cluster's settings, for the operator's statements.
        warnings: the first distinct warnings of the load, and "and more" if there were others.
    """

    def __init__(
        self, like: ManagedServer, session: Connection, operator: Connection, own: Mapping[str, str]
    ) -> None:
        self.session = session
        self.operator = operator
        self.warnings: list[str] = []
        self._like = like
        self._own = own
        self._client = [*_CLIENT]
        self._error = ""

    async def use(self, database: str, options: str) -> None:
        """Create the default database of the dump and the operator, with options of CREATE DATABASE.

        Raises:
            ImportFailed: no database can have that name.
        """
        try:
            await self.session.query(f"CREATE DATABASE {identifier(database)} {options}")
        except ServerError as error:
            raise ImportFailed(f"{error.message}: give --database another name") from error
        await self.operator.query(f"USE {identifier(database)}")
        self._client.append(f"--database={database}")

    async def load(self, dump: DumpFile, progress: Callable[[int, int], None]) -> Source:
        """Run a dump's statements, and return the source that has their result.

        Raises:
            ImportFailed: the dump is incomplete, or one of its statements has failed.
        """
        client = await in_own_thread(
            spawn,
            await self._command("mariadb", _LOADER, *self._client),
            owner=self._like.owner,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            variables={"MYSQL_PWD": self._like.account.password},
            working_directory="/",
        )
        is_sent, additions = False, Additions()

        async def feed() -> None:
            nonlocal is_sent
            assert client.stdin is not None
            with suppress(trio.BrokenResourceError), client.stdin:
                async with trio.lowlevel.FdStream(os.dup(client.stdin.fileno())) as stream:
                    await dump.send(lambda piece: stream.send_all(additions.add_to(piece)), progress)
                    await stream.send_all(additions.add_to(b""))
                    is_sent = True

        try:
            async with beside(feed):
                await self._read_output(client)
                code = await client.wait()
        finally:
            await client.end()
        if code or not is_sent:
            advice = (
                "If this is a dump of one database, name that with --database NAME"
                if self._error.startswith(f"ERROR {Errno.NO_DB_ERROR:d} ")
                else "The dump must be of MariaDB 10.6 or later, but no newer than this one"
            )
            cause = self._error or f"its client has exited with code {code}"
            raise ImportFailed(f"MariaDB cannot load {dump.name}: {cause}. {advice}")
        await put_back(self.session, self._own)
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
        if await self.session.value(
            f"SELECT 1 FROM mysql.global_priv WHERE User = '{_LOADER}' AND Host = 'localhost' "
            f"AND INSTR(Priv, {literal(password_hash(account))})"
        ):
            # The dump has brought no account of that name.
            await query(f"DROP USER {_LOADER}@localhost")
        await _create_superuser(self.session, USER, self._like)
        code, output = await run_to_end(
            await self._command("mariadb-upgrade", USER, "--upgrade-system-tables", "--force", "--silent"),
            working_directory="/",
            variables={"MYSQL_PWD": account.password},
        )
        if code:
            raise ImportFailed(f"mariadb-upgrade cannot use the dump's schema mysql: {excerpt(output)}")
        await query(f"REVOKE ALL, GRANT OPTION FROM {name}")
        await query(f"GRANT {_READING} ON *.* TO {name}")

    async def _command(self, name: str, user: str, *options: str) -> list[str]:
        program = await trio.to_thread.run_sync(find_program, name, self._like.program)
        # MYSQL_HOST in the environment must not lead the dump to another server.
        place = "--host=localhost", "--protocol=socket", f"--socket={self._like.socket_path}"
        return [str(program), "--no-defaults", *place, f"--user={user}", "--skip-ssl", *options]


@asynccontextmanager
async def dump_server(
    like: ManagedServer, cluster: Settings, note: Callable[[str], None]
) -> AsyncIterator[DumpServer]:
    """Yield an empty server, which is killed afterwards or with this process.

    Args:
        like: the server whose program, options, account `USER` and empty directory are used.
        cluster: the settings with which the dump's and the operator's statements run.
        note: is told of each setting that the server cannot take.

    Raises:
        WolfScaleError: the server does not start, or ends during the block.
    """
    await like.create_data()
    arguments = [
        *(str(like.program), "--no-defaults", *like.options.extra, *cluster.options, *_SERVER),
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
        async with beside(partial(_watch, child, like)), await _session(like) as session:
            await session.query(f"DROP DATABASE {SCHEMA}")
            await _create_superuser(session, _LOADER, like)
            own = await adopt(session, cluster, note)
            async with await _session(like) as operator:
                yield DumpServer(like, session, operator, own)
    finally:
        await child.end()


async def _create_superuser(session: Connection, user: str, like: ManagedServer) -> None:
    hashed = literal(password_hash(like.account))
    await session.query(f"CREATE OR REPLACE USER {user}@localhost IDENTIFIED BY PASSWORD {hashed}")
    await session.query(f"GRANT ALL ON *.* TO {user}@localhost WITH GRANT OPTION")


async def _session(like: ManagedServer) -> Connection:
    while True:
        with suppress(ConnectionLost):
            session = await Connection.connect(
                user=USER, password=like.account.password, socket_path=like.socket_path
            )
            await session.query("SET sql_log_bin=0")
            return session
        await trio.sleep(POLL_SECONDS)


async def _watch(child: Child, like: ManagedServer) -> None:
    code = await child.wait()
    text = await trio.to_thread.run_sync(lambda: LogTail(like.error_log, whole=True).read())
    raise ImportFailed(f"the temporary MariaDB server has exited with code {code}:\n{excerpt(text)}")
