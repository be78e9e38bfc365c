"""The tables of `--at-finish` are copied once the writers have stopped, while the source is still followed.

The follower counts the changes of these tables, so the copy is exact if that count stays the same. Their
engines cannot roll back, and nothing shows whether an interrupted INSERT has run. So each attempt fills all
of them from nothing, in one session of one leader.
"""

import secrets
from collections.abc import Callable
from contextlib import suppress

import trio
from msgspec.structs import replace

from wolfscale.cluster.client.target import Target, is_transient, on_leader
from wolfscale.errors import WolfScaleError, first_leaf
from wolfscale.host.security.keys import derived_key
from wolfscale.importing.check.engines import COPIED_ENGINES
from wolfscale.importing.commands.cluster import Cluster, following, same
from wolfscale.importing.copy import catalog, loaders
from wolfscale.importing.copy.catalog import Definition, Kind, Name
from wolfscale.importing.copy.definitions import Definer
from wolfscale.importing.copy.rows import copy_rows
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.keys import unsealed
from wolfscale.importing.records import Plan, State, read_state, storing
from wolfscale.importing.source import is_mysql
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import literal

_STATUS = (
    "SELECT engine, GREATEST(@@max_heap_table_size, 2 * (data_length + index_length)) "
    "FROM information_schema.tables WHERE table_schema = {} AND table_name = {} AND table_type = 'BASE TABLE'"
)
_TRIGGERS = (
    "SELECT trigger_name FROM information_schema.triggers WHERE event_object_schema = {} "
    "AND event_object_table = {} AND event_manipulation = 'INSERT' ORDER BY action_order"
)


async def copy_at_finish(cluster: Cluster, plan: Plan, say: Callable[[str], None]) -> Plan:
    """Copy the tables of `--at-finish`, and the AUTO_INCREMENT values of all that are not followed.

    Returns:
        The plan under a new id, which keeps another `finish` from opening the databases during the copy.

    Raises:
        ImportFailed, SourceUnavailable: a table is not copied; the source is still followed.
    """
    own = replace(plan, id=secrets.token_hex(8))

    def take_over(state: State | None) -> list[str]:
        if state is not None and state.plan.id == own.id:
            return []
        return [storing(replace(following(same(state, plan)).plan, id=own.id))]

    await cluster.change(take_over)
    await copy_unfollowed(cluster, own, say)
    return own


async def copy_unfollowed(cluster: Cluster, plan: Plan, say: Callable[[str], None]) -> None:
    """Copy the tables that are not followed, for as long as the import has this plan and its phase.

    Raises:
        ImportFailed, SourceUnavailable: a table is not copied.
    """
    lock = literal(derived_key(cluster.secret, "import finish lock")[:16].hex())

    async def attempt(leader: Connection) -> None:
        # The last INSERT of an earlier attempt or command may still be running.
        while await leader.value(f"SELECT GET_LOCK({lock}, 10)") != "1":
            say("waiting for the session of another `wolfscale import finish` to end")
        async with await unsealed(plan.sealed, cluster.secret).connect() as source:
            await catalog.prepare(source)
            await leader.query(loaders.SESSION)
            for table in sorted(plan.unfollowed):
                if (state := same(await read_state(leader), plan)).plan.phase is not plan.phase:
                    following(state)
                if has_rows := table in plan.at_finish:
                    say(f"copying {table}")
                try:
                    await _TableCopy(source, leader, cluster.target, table).run(has_rows=has_rows)
                except (WolfScaleError, ExceptionGroup) as error:
                    raise _failure(plan, table, first_leaf(error)) from None

    await on_leader(cluster.target, attempt)


def _failure(plan: Plan, table: TableName, error: BaseException) -> BaseException:
    if is_transient(error) or not isinstance(error, WolfScaleError):
        return error
    advice = "The source is still followed: fix the cause, and run `wolfscale import finish` again"
    return ImportFailed(f"{table} was not copied: {error}" + ("" if plan.is_dump else f". {advice}"))


class _TableCopy:
    """This copy takes one table from a session on the source to a session on the leader."""

    def __init__(self, source: Connection, leader: Connection, target: Target, table: TableName) -> None:
        self._source = source
        self._leader = leader
        self._target = target
        self._name = Name(kind=Kind.TABLE, database=table.schema, name=table.name)

    async def run(self, *, has_rows: bool) -> None:
        source, name = self._source, self._name
        status = (await source.query(_STATUS.format(*map(literal, name.table)))).rows
        if not status:
            return
        [(engine, heap_bytes)] = status
        if has_rows and engine not in COPIED_ENGINES:
            raise ImportFailed(f"its engine on the source has changed to {engine}")
        if engine == "MEMORY":
            # TRUNCATE and ALTER give the table this limit, and the cluster's own may be too low for its rows.
            limit = f"GREATEST(@@global.max_heap_table_size, {int(heap_bytes or 0)})"
            await self._leader.query(f"SET SESSION max_heap_table_size = {limit}")
        if has_rows:
            await self._write(f"TRUNCATE TABLE {name.quoted}")
        if next_id := (await catalog.read_definition(source, name)).next_id:
            await self._write(f"ALTER TABLE {name.quoted} {next_id}")
        if has_rows:
            await self._fill_without_triggers()

    async def _fill_without_triggers(self) -> None:
        """Take the triggers from the source, since a command that was killed may have dropped them here."""
        source, database = self._source, Name(kind=Kind.DATABASE, database=self._name.database)
        definitions: list[Definition] = []
        for (name,) in (await source.query(_TRIGGERS.format(*map(literal, self._name.table)))).rows:
            trigger = Name(kind=Kind.TRIGGER, database=database.database, name=name or "")
            definitions.append(await catalog.read_definition(source, trigger))
        drops = [f"DROP TRIGGER IF EXISTS {each.name.quoted}" for each in definitions]
        if definitions:
            definitions.insert(0, await catalog.read_definition(source, database))
        definer = Definer(self._target, is_mysql=is_mysql(source))
        for drop in drops:
            await self._write(drop)
        try:
            await self._fill()
        except WolfScaleError, ExceptionGroup:
            with suppress(WolfScaleError):
                await definer.create(definitions)
            raise
        await definer.create(definitions)

    async def _fill(self) -> None:
        inserts, waiting = trio.open_memory_channel[loaders.Insert](0)

        async def load() -> None:
            async for insert in waiting:
                await insert.prepare(self._leader)
                async with self._target.marked_ddl(self._leader, [self._name.table]):
                    await insert.run(self._leader)
                insert.loaded(insert)

        async with trio.open_nursery() as nursery, inserts:
            nursery.start_soon(load)
            await copy_rows(self._source, self._name.table, inserts, lambda _rows, _bytes: None)

    async def _write(self, statement: str) -> None:
        async with self._target.marked_ddl(self._leader, [self._name.table]):
            await self._leader.query(statement)
