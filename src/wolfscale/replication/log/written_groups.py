"""This module finds what a connection to a former primary committed, for a client that got no response."""

import trio

from wolfscale.mysql.binlog.rows import WrittenGroup
from wolfscale.replication.log.group_reader import GroupReader
from wolfscale.replication.log.group_writers import Writer
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.positions import newest_group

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
    log: ReplicatedLog, writer: Writer, *, term: int, after: int
) -> list[WrittenGroup] | None:
    """Wait until no more entries of a term can commit, then return the groups that a connection wrote in it.

    Args:
        log: the replicated log of any member.
        writer: the connection.
        term: the primary's term, which is the server id in its GTIDs.
        after: a GTID sequence of that primary, which need not be committed; only later groups count.

    Returns:
        The connection's groups in order, or None if the log cannot show them: a group may or may not be the
            connection's, or old entries are dropped.
    """
    await _until_over(log, term)
    index = log.find_sequence(after)
    if index is None:
        if (newest := newest_group(log, log.commit_index)) is not None and newest[0].sequence < after:
            return []
        if log.first_index > 1:
            return None
    reader = GroupReader(log, (index or 0) + 1)
    found = []
    while reader.has_more and log.term_at(reader.next_index) <= term:
        for group in reader.read():
            if group.gtid.server_id != term or (group.alter is not None and group.transactional):
                continue
            is_own = await writer.has_written(group, reader)
            if is_own is None:
                return None
            if is_own:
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


async def _until_over(log: ReplicatedLog, term: int) -> None:
    """Wait until an entry of a later term is committed; after that, no more entries of `term` can commit."""
    await log.changes.wait_until(lambda: log.commit_index > 0 and log.term_at(log.commit_index) > term)
