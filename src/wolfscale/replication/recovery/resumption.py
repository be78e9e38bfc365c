"""A server in doubt resumes the log so that each uncheckpointed group takes effect once; see `outcomes`."""

from collections.abc import Collection, Sequence
from pathlib import Path

import trio
from msgspec.structs import replace

from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.catalog import Catalog, is_table
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.errors import BeyondRepair
from wolfscale.replication.log.fragments import decode_fragment
from wolfscale.replication.log.group_reader import GroupReader, LoggedGroup
from wolfscale.replication.log.group_tables import GroupsDropped, walk_groups
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.positions import newest_group
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.directory_sync import SCHEMA_OPTIONS
from wolfscale.replication.members.damage import DEFINITIONS
from wolfscale.replication.recovery.boot import checkpoint_recovery, make_durable
from wolfscale.replication.recovery.decision import Position
from wolfscale.replication.recovery.doubt import uncheckpointed_range
from wolfscale.replication.recovery.fingerprint import fingerprint
from wolfscale.replication.recovery.node_record import NodeRecord, Placed, RecordStore, Repairing, Resumption
from wolfscale.replication.recovery.outcomes import Found, TableTraits, decide_outcomes
from wolfscale.replication.recovery.uncheckpointed_groups import UncheckpointedGroup, describe, xa_name
from wolfscale.replication.recovery.unfinished_ddl import rebuild_chosen


async def resume(
    database: Database, store: RecordStore, log: ReplicatedLog, start: Position, repair: Repairing | None
) -> Resumption:
    """Decide what a recovered server lacks, record that for the binlog server, and set the server's position.

    Args:
        database: the server, whose replica threads have not started.
        store: the node record, which still has the recovery's evidence.
        log: the log, which has committed all that the server was given or may have written.
        start: the position that InnoDB has reached.
        repair: the repair that follows, if one does.

    Raises:
        BeyondRepair: a repair follows, and a table cannot be rebuilt; otherwise that table is `uncertain`.
        ServerError, ConnectionLost: the server refused a step, or is gone.
        OSError: the disk failed.
    """
    position = start.gtid.sequence if start.gtid else 0
    resumption = await _decide(database, store.current, log, position)
    if (first := min(resumption.again, default=position + 1)) <= position:
        start = _position_at(log, first - 1) or start
    await make_durable(database)
    # The decisions must be on disk before their evidence is discarded.
    placed = Placed(gtid=str(start.gtid or ""))
    await store.update(taken=True, repair=repair, resumption=resumption, placed=placed)
    if failed := await rebuild_chosen(database, store.current.tail.interrupted):
        if repair is not None:
            raise BeyondRepair(f"{min(failed)} cannot be rebuilt after a crash in ALTER TABLE")
        resumption = replace(resumption, uncertain=resumption.uncertain | failed)
        await store.update(resumption=resumption)
    await checkpoint_recovery(database, store, start)
    return resumption


def start_position(position: Gtid | None, log: ReplicatedLog) -> Position:
    """Return the group of the log that doubtful data has reached.

    Data that is ahead of the log has all of the log. If the data's last group differs from the log's, only
    that one group is assumed to differ.
    """
    newest = newest_group(log, log.commit_index)
    if position is None or newest is None:
        return Position()
    if position.sequence > newest[0].sequence:
        return Position(gtid=newest[0], index=newest[1])
    for sequence in range(position.sequence, 0, -1):
        found = _position_at(log, sequence)
        if found is not None and (found.gtid == position or sequence < position.sequence):
            return found
    return Position()


def _position_at(log: ReplicatedLog, sequence: int) -> Position | None:
    index = log.find_sequence(sequence)
    if index is None or not log.first_index <= index <= log.commit_index:
        return None
    [entry] = log.read(index, index, 1 << 20)
    return Position(gtid=decode_fragment(entry.data).gtid, index=index)


async def _decide(database: Database, record: NodeRecord, log: ReplicatedLog, position: int) -> Resumption:
    """Decide about the uncheckpointed groups; what was decided before another crash still holds."""
    earlier = record.resumption if record.taken else Resumption()
    lacking = frozenset(each for each in earlier.again if each > position)
    if record.taken and record.placed is not None:
        return replace(earlier, again=lacking)
    groups: list[UncheckpointedGroup] = []
    unknown = set()

    def visit(reader: GroupReader, group: LoggedGroup) -> None:
        if not (group.transactional or earlier.has_run(group.gtid.sequence)):
            groups.append(describe(reader, group))

    try:
        await walk_groups(log, *uncheckpointed_range(record, log), visit)
    except GroupsDropped:
        unknown = {DEFINITIONS}
    new = decide_outcomes(groups, await _examine(database, record, groups, position))
    if any(
        (each.head.verb, each.head.object) == ("CREATE", "DATABASE")
        for each in groups
        if each.sequence in new.again
    ):
        await trio.to_thread.run_sync(_remove_blank_schemas, database.data_directory)
    return Resumption(
        through=max(earlier.through, new.through),
        ran=earlier.ran | new.ran,
        again=new.again | (lacking - new.ran),
        uncertain=earlier.uncertain | new.uncertain | unknown,
        redefined=earlier.redefined | new.redefined | record.tail.interrupted_tables,
    )


async def _examine(
    database: Database, record: NodeRecord, groups: Sequence[UncheckpointedGroup], position: int
) -> Found:
    mark, has_changed = record.unsettled, None
    if mark is not None and mark.fingerprint and groups and (statement := groups[-1].statement):
        has_changed = mark.fingerprint != await fingerprint(database, statement)
    written = {table for each in groups if each.statement is None for table in each.tables or ()}
    return Found(
        position=position,
        was_primary=record.tenure is not None,
        has_changed=has_changed,
        may_be_torn=mark is not None and mark.may_be_torn,
        undone={each.xid for each in record.tail.interrupted if each.xid},
        prepared={xa_name(row[-1] or "") for row in (await database.query("XA RECOVER FORMAT='SQL'")).rows},
        traits=await _traits(Catalog(database.query), written),
    )


async def _traits(catalog: Catalog, tables: Collection[TableName]) -> dict[TableName, TableTraits]:
    traits = {}
    for table in tables:
        if await catalog.names(f"{is_table(table)} AND IFNULL(engine, '') NOT IN ('InnoDB', 'MEMORY')"):
            is_safe = "engine = 'Aria' AND create_options LIKE '%transactional=1%'"
            traits[table] = TableTraits(
                is_crash_safe=bool(await catalog.names(f"{is_table(table)} AND {is_safe}")),
                has_key=any(column.is_primary for column in (await catalog.columns([table]))[table]),
            )
    return traits


def _remove_blank_schemas(directory: Path) -> None:
    """Remove each schema that has only an empty file of options, so that CREATE DATABASE writes them."""
    for path in list(directory.glob(f"*/{SCHEMA_OPTIONS}")):
        if not any(path.read_bytes()) and list(path.parent.iterdir()) == [path]:
            path.unlink()
            path.parent.rmdir()
