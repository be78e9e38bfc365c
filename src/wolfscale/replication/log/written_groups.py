"""Finds what one connection to a former primary has committed, for a client that never got its answer."""

import trio

from wolfscale.mysql.binlog.events import is_uncommitted_alter, thread_of_group
from wolfscale.mysql.binlog.rows import WrittenGroup
from wolfscale.replication.log.group_reader import GroupReader
from wolfscale.replication.log.interface import ReplicatedLog

MAX_EVENTS = 256 * 1024
"""Rows of a longer group are not looked at: that takes a moment each."""


async def is_written(log: ReplicatedLog, *, term: int, sequence: int) -> bool:
    """Wait until nothing more of a term can be committed, and say whether a group of it is.

    Args:
        log: of any member.
        term: the primary's that wrote it.
        sequence: of its GTID; a later primary may have given the same number to another group.
    """
    await _until_over(log, term)
    index = log.find_sequence(sequence)
    return index is not None and log.term_at(index) == term


async def groups_written(
    log: ReplicatedLog, *, term: int, thread_id: int, after: int, definition: bool = False
) -> list[WrittenGroup] | None:
    """Wait until nothing more of a term can be committed, and find what a connection has written in it.

    Args:
        log: of any member.
        term: the primary's, which is the server id in its GTIDs.
        thread_id: the connection's id there; 0: it is not known, so any group may be its own.
        after: a committed GTID sequence; only what follows it counts.
        definition: it can only have written a definition (DDL), which names its connection in any version.

    Returns:
        Its groups in order; None where the log does not tell: MariaDB names the connections of plain
        transactions from 11.5 on, and old entries are dropped.
    """
    await _until_over(log, term)
    index = log.find_sequence(after)
    if index is None and log.first_index > 1:
        return None
    reader = GroupReader(log, (index or 0) + 1)
    found = []
    while reader.has_more and log.term_at(reader.next_index) <= term:
        for group in reader.read():
            if group.gtid.server_id != term:
                continue
            writer = thread_of_group(next(reader.bodies(group)))
            if not thread_id or (writer is None and not (definition and group.plain)):
                return None
            if writer == thread_id and not is_uncommitted_alter(next(reader.bodies(group))):
                bodies = group.bodies or ()
                short = sum(map(len, bodies)) <= MAX_EVENTS
                found.append(
                    WrittenGroup(
                        sequence=group.gtid.sequence,
                        plain=group.plain,
                        events=b"".join(bodies) if short else b"",
                    )
                )
        await trio.lowlevel.checkpoint()
    return found


async def _until_over(log: ReplicatedLog, term: int) -> None:
    """What the next leader has not got by its first committed entry, no leader will ever have."""
    await log.changes.wait_until(lambda: log.commit_index > 0 and log.term_at(log.commit_index) > term)
