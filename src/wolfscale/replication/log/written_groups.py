"""This module finds what a connection to a former primary committed, for a client that got no response."""

import trio

from wolfscale.mysql.binlog.commit_marker import is_marker, thread_of_marker
from wolfscale.mysql.binlog.events import thread_of_group
from wolfscale.mysql.binlog.rows import WrittenGroup
from wolfscale.mysql.binlog.selection import split_events
from wolfscale.replication.log.group_reader import GroupReader, LoggedGroup
from wolfscale.replication.log.interface import ReplicatedLog

MAX_EVENTS = 256 * 1024
"""The events of a group larger than this many bytes are not returned, because examining each row is slow."""


async def is_written(log: ReplicatedLog, *, term: int, sequence: int) -> bool:
    """Wait until no more entries of a term can commit, then return whether a group of that term did.

    Args:
        log: the replicated log of any member.
        term: the term of the primary that wrote the group.
        sequence: the group's GTID sequence; a later primary may have given the same number to another group.
    """
    await _until_over(log, term)
    index = log.find_sequence(sequence)
    return index is not None and log.term_at(index) == term


async def groups_written(
    log: ReplicatedLog,
    *,
    term: int,
    thread_id: int,
    after: int,
    definition: bool = False,
    marked: bool = False,
) -> list[WrittenGroup] | None:
    """Wait until no more entries of a term can commit, then return the groups that a connection wrote in it.

    Args:
        log: the replicated log of any member.
        term: the primary's term, which is the server id in its GTIDs.
        thread_id: the connection's id on the primary; 0 if unknown, so that any group may be the
            connection's.
        after: a committed GTID sequence; only later groups count.
        definition: true if the connection can only have written non-transactional groups. Of these, DDL
            names its connection in any version.
        marked: true if the group in question has a commit marker, so that groups which name no connection do
            not count.

    Returns:
        The connection's groups in order, or None if the log cannot show them: MariaDB names the connection of
            a transactional group only from 11.5 on or in a commit marker, and old entries are dropped.
    """
    await _until_over(log, term)
    index = log.find_sequence(after)
    if index is None and log.first_index > 1:
        return None
    reader = GroupReader(log, (index or 0) + 1)
    found = []
    while reader.has_more and log.term_at(reader.next_index) <= term:
        for group in reader.read():
            if group.gtid.server_id != term or (group.alter is not None and group.transactional):
                continue
            writer = thread_of_group(next(reader.bodies(group)))
            if writer is None and not definition:
                writer = await _marked_thread(reader, group)
            if not thread_id or (writer is None and not (marked or (definition and group.transactional))):
                return None
            if writer == thread_id:
                bodies = group.bodies or ()
                short = sum(map(len, bodies)) <= MAX_EVENTS
                found.append(
                    WrittenGroup(
                        sequence=group.gtid.sequence,
                        plain=group.transactional,
                        events=b"".join(bodies) if short else b"",
                    )
                )
        await trio.lowlevel.checkpoint()
    return found


async def _marked_thread(reader: GroupReader, group: LoggedGroup) -> int | None:
    """Return the connection id in a group's commit marker, or None if it has none."""
    event = b""
    for parts in split_events(reader.bodies(group)):
        for begins, part in parts:
            if begins:
                if is_marker(event):
                    return thread_of_marker(event)
                event = part
            elif len(event) < MAX_EVENTS:
                event += part
        if group.bodies is None:
            await trio.lowlevel.checkpoint()  # A long group must not delay the node's heartbeats.
    return None


async def _until_over(log: ReplicatedLog, term: int) -> None:
    """Wait until an entry of a later term is committed; after that, no more entries of `term` can commit."""
    await log.changes.wait_until(lambda: log.commit_index > 0 and log.term_at(log.commit_index) > term)
