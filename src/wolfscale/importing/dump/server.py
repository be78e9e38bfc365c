"""A temporary server without networking takes a whole dump, its schema `mysql` too, and runs no event."""

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from functools import partial

import trio

from wolfscale.host.children import Child, in_own_thread, run_to_end, spawn
from wolfscale.importing.dump.file import DumpFile
from wolfscale.importing.dump.loader import Loader
from wolfscale.importing.dump.settings import Settings, adopt, put_back
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.keys import USER
from wolfscale.importing.source import Source
from wolfscale.mysql.client import DEFAULT_CAPABILITIES, Connection
from wolfscale.mysql.constants import Capability
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.literals import identifier, literal
from wolfscale.replication.mariadb.schema import SCHEMA
from wolfscale.replication.mariadb.server.data_directory import password_hash
from wolfscale.replication.mariadb.server.managed import ManagedServer, find_program
from wolfscale.replication.mariadb.server.process import POLL_SECONDS, LogTail, excerpt
from wolfscale.replication.recovery.backup_programs import beside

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
_READING = "SELECT, SHOW VIEW, TRIGGER, EVENT, EXECUTE, REPLICATION SLAVE, REPLICATION CLIENT"


class DumpServer:
    """A dump server has the contents of one dump.

    Attributes:
        session: a session with all privileges, whatever accounts the dump has, and MariaDB's defaults.
        operator: such a session with the cluster's settings, for the operator's statements.
        warnings: the first distinct warnings of the load, and "and more" if there were others.
        has_end_mark: whether the dump has shown by a mark that it is whole.
    """

    def __init__(
        self, like: ManagedServer, session: Connection, operator: Connection, own: Mapping[str, str]
    ) -> None:
        self.session = session
        self.operator = operator
        self.warnings: list[str] = []
        self.has_end_mark = False
        self._like = like
        self._own = own
        self._database: str | None = None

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
        self._database = database

    async def load(
        self, dump: DumpFile, progress: Callable[[int, int], None], character_set: str | None
    ) -> Source:
        """Run a dump's statements, and return the source that has their result.

        Args:
            dump: the file.
            progress: is told how much of the file is read, and its size.
            character_set: that of the text until the dump names one; None if the operator has named none.

        Raises:
            ImportFailed: the dump is incomplete, or one of its statements has failed.
        """
        like = self._like
        async with await Connection.connect(
            user=_LOADER,
            password=like.account.password,
            socket_path=like.socket_path,
            database=self._database,
            capabilities=DEFAULT_CAPABILITIES | Capability.MULTI_STATEMENTS,
        ) as session:
            await session.query("SET sql_log_bin=0")
            loader = Loader(session, dump)
            await loader.load(progress, character_set)
        self.warnings, self.has_end_mark = loader.warnings, loader.marks.has_any
        await put_back(self.session, self._own)
        await self._admit_reader()
        return Source(
            host=like.socket_path, port=0, user=USER, password=like.account.password, dump=dump.name
        )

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
