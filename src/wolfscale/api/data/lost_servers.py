"""A request counts the servers that are lost under it, and is sent to no third one."""

from collections.abc import Iterator
from contextlib import contextmanager

from wolfscale.api.data.gateway import OutcomeUnknown, SqlGateway
from wolfscale.api.problems import Problem
from wolfscale.common.reports.deadly_statements import MAX_LOST_SERVERS
from wolfscale.mysql.errors import ConnectionLost

REPLICA = 0
"""This number stands for the node's own replica among the terms of leaders."""


class LostServers:
    """This object spans all attempts of one request.

    Args:
        gateway: the gateway that runs the request.
        sql: the SQL that names the request in a report.
    """

    def __init__(self, gateway: SqlGateway, sql: str) -> None:
        self._gateway, self._sql = gateway, sql
        self._terms: set[int] = set()
        self._may_be_committed = False

    @contextmanager
    def in_flight(self, term: int) -> Iterator[None]:
        """Enclose an attempt on the leader of a term, or on the `REPLICA`.

        Raises:
            Problem: the attempt has lost its server, and there must be no other.
        """
        try:
            yield
        except (ConnectionLost, OutcomeUnknown) as error:
            self._terms.add(term)
            self._may_be_committed |= isinstance(error, OutcomeUnknown)
            if len(self._terms) < MAX_LOST_SERVERS:
                raise
            explanation = self._gateway.report_deadly(self._sql).explanation
            if self._may_be_committed:
                message = f"whether the change is committed is unknown. {explanation}"
                raise Problem(504, "outcome_unknown", message) from error
            raise Problem(500, "servers_lost", f"nothing was changed. {explanation}") from error
