"""Steps are taken as rows events, which restore the logged bytes and fire no trigger."""

import time
from collections.abc import Iterator, Sequence
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from wolfscale.backup.undo.plan import Plan
from wolfscale.backup.undo.steps import Step
from wolfscale.backup.undo.tables import Table
from wolfscale.mysql.binlog.header import EventType, build_event
from wolfscale.mysql.binlog.row_changes import binlog_statement
from wolfscale.mysql.binlog.rows import NO_FOREIGN_KEY_CHECKS, STATEMENT_END, TABLE_ID, build_image
from wolfscale.mysql.buffer import lenenc_int
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.repair.row_applier import CONFLICTS


class _Shape(NamedTuple):
    """The rows of one event have the same table, type of change, and columns in each image."""

    table: int
    type: EventType
    columns: tuple[Sequence[int], ...]


class _Write(NamedTuple):
    step: Step
    shape: _Shape
    images: bytes


async def take_steps(session: Connection, plan: Plan, steps: Sequence[Step], *, singly: bool) -> bool:
    """Change rows that the open transaction has locked and compared, and return whether the server let all.

    Otherwise the transaction must not commit. Only if the steps are taken `singly` does the plan learn which
    rows the server has refused, since a savepoint may be impossible (MARIADB.md, 42.5).
    """
    writes, is_done = list(_writes(plan, steps)), True
    await session.query("SET time_zone=DEFAULT")  # for generated columns (MARIADB.md, 40.3)
    try:
        for part in filter(None, ([each] for each in writes) if singly else [writes]):
            try:
                await session.query(_statement(plan, part))
            except ServerError as error:
                if error.errno not in CONFLICTS:
                    raise
                is_done = False
                if singly:
                    plan.leave([(part[0].step.number, f"gets error {error.errno}: {error.message}")])
    finally:
        await session.query("SET time_zone='+00:00', timestamp=DEFAULT")
    return is_done


def _writes(plan: Plan, steps: Sequence[Step]) -> Iterator[_Write]:
    overtaken = plan.overtaken(steps)
    for step in steps:
        table, before, after = plan.tables[step.table], step.before, step.after
        restored = logged = [n for n in range(len(table.layout.types)) if n not in step.unlogged]
        if before is not None and after is not None:
            wanted = step.changed
            if later := overtaken.get(step.number):
                # An automatic timestamp dates any later update, even one in the same second.
                wanted -= later | table.automatic
            wanted |= step.guarded
            if not (restored := [n for n in logged if n in wanted and before[n] != after[n]]):
                continue
        sides = [(columns, image) for columns, image in ((logged, after), (restored, before)) if image]
        shape = _Shape(step.table, step.inverse, tuple(columns for columns, _ in sides))
        yield _Write(step, shape, b"".join([build_image(table.layout, *side) for side in sides]))


def _statement(plan: Plan, writes: Sequence[_Write]) -> bytes:
    flags = STATEMENT_END | NO_FOREIGN_KEY_CHECKS * plan.is_unchecked
    events = (
        _events(plan.tables[shape.table], shape, flags, b"".join([each.images for each in run]))
        for shape, run in groupby(writes, attrgetter("shape"))
    )
    return binlog_statement(b"".join(events))


def _events(table: Table, shape: _Shape, flags: int, images: bytes) -> bytes:
    width = len(table.layout.types)
    bitmaps = (sum(1 << n for n in each).to_bytes((width + 7) // 8, "little") for each in shape.columns)
    head = table.table_map[TABLE_ID] + flags.to_bytes(2, "little") + lenenc_int(width)
    body = b"".join([head, *bitmaps, images])
    return table.table_map + build_event(shape.type, body, server_id=0, timestamp=int(time.time()))
