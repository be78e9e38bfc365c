"""`wolfscale restore-tables` connects a drill's restored copy with an import's loaders."""

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from functools import partial

from wolfscale.api.member_guard import MemberGuard
from wolfscale.backup import sequences
from wolfscale.backup.drill.scratch import watch_room
from wolfscale.backup.restore import Observer, Plan, Restored, restored_copy
from wolfscale.cluster.client.addresses import known_addresses
from wolfscale.cluster.client.target import SESSION, on_leader
from wolfscale.cluster.identity import node_account, peer_dialer
from wolfscale.config import Config, find_secret
from wolfscale.importing.copy.catalog import prepare
from wolfscale.importing.node.target import ClusterTarget, open_target
from wolfscale.importing.tables.contents import Contents, Table, read_contents, size_of
from wolfscale.importing.tables.new_database import NewDatabase
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.names import lower_case
from wolfscale.replication.mariadb.server.managed import ManagedServer
from wolfscale.replication.recovery.backup_programs import beside

NAME = "restore-tables"


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """A request has passed the checks that need no restore; its names are as the servers store them.

    Attributes:
        sizes: the present size of each wanted table or database; None if the cluster lacks it.
        sequence: the GTID sequence of the cluster's last transaction.
    """

    into: str
    sizes: dict[TableName, int | None]
    sequence: int


async def checked_request(config: Config, wanted: Sequence[TableName], into: str) -> Request:
    """Ask the leader what can be known before the restore, which may take hours.

    Raises:
        WolfScaleError: there is no leader, or the new database cannot have this name.
    """

    async def read(leader: Connection) -> Request:
        [(folds, position)] = (await leader.query("SELECT @@lower_case_table_names, @@gtid_current_pos")).rows
        stored: Callable[[str], str] = str if folds == "0" else lower_case
        names = [TableName(*map(stored, each)) for each in wanted]
        return Request(
            into=stored(into),
            sizes={name: await size_of(leader, name) for name in names},
            sequence=int((position or "0").rpartition("-")[2]),
        )

    async with _open_target(config) as owner:
        request = await on_leader(owner, read)
        await NewDatabase(request.into, owner, owner.with_account).check({n.schema for n in request.sizes})
    return request


@dataclass(frozen=True, slots=True, kw_only=True)
class TablesRestore:
    """This object brings the tables of one request.

    Attributes:
        server: the server whose program and options are used; its directory is empty, and this object's own.
        accept: is shown what the restored copy has, and may raise before the cluster is changed.
    """

    config: Config
    request: Request
    server: ManagedServer
    guard: MemberGuard
    observer: Observer
    accept: Callable[[Restored, Contents], None]

    async def run(self, plan: Plan) -> tuple[Restored, Contents, Counter[str]]:
        """Restore a plan and load the tables; the counter has the rows of each by its new name."""
        server = self.server
        async with _open_target(self.config) as owner, beside(partial(watch_room, server.directory)):
            database = NewDatabase(self.request.into, owner, owner.with_account)
            # After its first session, a target waits out a long outage.
            await on_leader(owner, lambda leader: leader.query("DO 0"))
            async with (
                restored_copy(plan, server, server.data_directory, self.observer) as (copy, restored),
                await copy.database.connect() as session,
            ):
                await sequences.store(copy.database, restored.marks)
                await session.query(SESSION)
                # The cluster's global level might show the rows of a prepared XA transaction.
                await session.query("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
                await prepare(session)
                contents = await read_contents(session, list(self.request.sizes))
                self.accept(restored, contents)
                rows = await self._load(database, session, contents.tables)
        return restored, contents, rows

    async def _load(
        self, database: NewDatabase, session: Connection, tables: Sequence[Table]
    ) -> Counter[str]:
        total, rows = sum(each.size_bytes for each in tables), Counter[str]()

        def count(table: Table, more: int, _bytes: int) -> None:
            rows[table.name] += more
            done = sum(each.size_bytes * min(1, rows[each.name] / max(1, each.rows)) for each in tables)
            self.observer.progress(int(done), total)

        await database.check({each.source.database for each in tables})
        await self.guard.check_room(total)
        self.observer.step(f"copying the tables into {database.name}")
        await database.fill(session, tables, pace=self.guard.pace, count=count)
        return rows


def _open_target(config: Config) -> AbstractAsyncContextManager[ClusterTarget]:
    secret = find_secret(config)
    return open_target(
        peer_dialer(config, secret, NAME), known_addresses(config), node_account(config, secret)
    )
