"""These helpers wait for groups of the log, and tell the node's own groups from those of clients.

A node commits heartbeat rows and the marks of sequences at any moment. So the newest group need not be a
test's, and a server may be past the GTID that a test waits for.
"""

from tests.support.waiting import TIMEOUT, until
from wolfscale.replication.log.group_reader import GroupReader, LoggedGroup
from wolfscale.replication.log.group_tables import group_tables
from wolfscale.replication.log.interface import ReplicatedLog
from wolfscale.replication.log.positions import newest_group
from wolfscale.replication.mariadb.schema import SCHEMA


def is_own(group: LoggedGroup) -> bool:
    """Return whether a group changes rows of the node's schema and nothing else."""
    if group.bodies is None:
        return False
    found = group_tables(group.gtid, group.bodies)
    return not found.is_statement and {table.schema for table in found.tables or ()} == {SCHEMA}


def client_groups(log: ReplicatedLog, *, after: int = 0) -> list[LoggedGroup]:
    """Return the committed groups after a GTID sequence, without the node's own."""
    reader, groups = GroupReader(log, log.first_index), []
    while reader.has_more:
        groups += reader.read()
    return [group for group in groups if group.gtid.sequence > after and not is_own(group)]


async def until_checkpointed(log, records, sequence=None, *, what=None, seconds=TIMEOUT) -> None:
    """Wait until servers have applied a group so that it survives a power cut, and are in no doubt.

    Args:
        log: it has committed the group.
        records: the `RecordStore` of each server.
        sequence: the group's GTID sequence; by default that of the newest group now.
        what: see `until`.
        seconds: see `until`.
    """
    index = newest_group(log, log.commit_index)[1] if sequence is None else log.find_sequence(sequence)

    def are_settled() -> bool:
        return all(one.current.settled.index >= index and one.current.unsettled is None for one in records)

    await until(are_settled, what, seconds=seconds)
