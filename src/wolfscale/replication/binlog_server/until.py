"""For START SLAVE UNTIL with a GTID it is the primary that stops the replica (MariaDB sql/sql_repl.cc)."""

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.gtid import Gtid, parse_gtid_position
from wolfscale.mysql.binlog.log_request import Until
from wolfscale.replication.log.group_reader import LoggedGroup


class UntilCondition:
    """This condition keeps the groups beyond a replica's UNTIL position out of its dump.

    Only the sequence number counts. MariaDB runs on for ever if the server id is wrong, and a cluster's
    server id changes with each election.

    Args:
        until: the replica's request.
        start: the GTID position after which the dump begins.

    Attributes:
        is_reached: True if the dump must end after the groups that were admitted.

    Raises:
        BinlogError: the position is malformed, or is not one that the log can reach.
    """

    def __init__(self, until: Until, start: tuple[Gtid, ...]) -> None:
        position = parse_gtid_position(until.position)
        if [gtid.domain for gtid in position] not in ([], [0]):
            raise BinlogError("the cluster writes only in domain 0: give UNTIL one GTID of that domain")
        self._sequence = position[0].sequence if position else 0
        self._last_wanted = self._sequence - until.before
        self.is_reached = (start[-1].sequence if start else 0) >= self._sequence

    def admit(self, groups: list[LoggedGroup]) -> list[LoggedGroup]:
        """Return those of the log's next groups that the replica may get."""
        if groups and groups[-1].gtid.sequence >= self._sequence:
            self.is_reached = True
        return [group for group in groups if group.gtid.sequence <= self._last_wanted]
