"""`NodeLink` lists the RPCs that the proxy sends to a node.

A new RPC needs a method here and in `control_stream.ControlClient`, and a case in the node's handler
(`app.proxies.workers`).
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from wolfscale.mysql.binlog.rows import WrittenGroup
from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.cluster.accounts import Account
from wolfscale.proxy.cluster.error_reports import ErrorReport
from wolfscale.proxy.cluster.kill_calls import KillCall, Killed
from wolfscale.proxy.cluster.processes import Processes
from wolfscale.proxy.cluster.standing_marks import StandingMarks
from wolfscale.proxy.cluster.stateless_procedures import StatelessProcedures
from wolfscale.proxy.cluster.table_changes import TableChanges
from wolfscale.statement_report import StatementSource


class NodeLink(StatementSource, Protocol):
    """A node link sends the proxy's RPCs to a node."""

    @property
    def tables(self) -> TableChanges:
        """Return what this node publishes of the changes of tables."""
        ...

    @property
    def marks(self) -> StandingMarks:
        """Return the intent marks that `intent_begin` has set, and that are still on the leader's disk."""
        ...

    @property
    def procedures(self) -> StatelessProcedures:
        """Return what the leader's node has said about procedures."""
        ...

    async def accounts(self, user: str) -> Sequence[Account]:
        """Return the accounts that a client may be logged in to: those with its name, and anonymous ones.

        Raises:
            ControlLost: the accounts cannot be read now.
        """
        ...

    async def intent_begin(
        self, connection_id: int, *, term: int, tables: frozenset[TableName] | None = None
    ) -> None:
        """Make the intent mark of this term's leader durable before a statement other than ordinary DML."""
        ...

    async def intent_end(self, connection_id: int, *, term: int, finished: bool) -> None:
        """Report that the marked statement has ended; `finished` is false if its end was not seen."""
        ...

    async def lock_tables(self, *, term: int, begins: bool) -> None:
        """Have the leader demand the locks that transactions owe, for `lock_demand.HOLD_SECONDS`.

        Args:
            term: the leader's term.
            begins: a session is about to lock tables; otherwise it still has them locked.

        Raises:
            ControlLost: transactions may still owe locks.
        """
        ...

    async def is_overtaken(self, *, term: int, tables: Sequence[TableName], after: int) -> bool:
        """Return whether a statement after a GTID sequence may have needed one of these tables' locks.

        Raises:
            ControlLost: the leader of that term has not responded.
        """
        ...

    async def members(self) -> Sequence[Mapping[str, str]]:
        """Return one row for each member of the cluster, as strings by column name.

        Raises:
            ControlLost: the node is gone.
        """
        ...

    async def read_position(self) -> int:
        """Return the committed GTID sequence, after a majority has confirmed the leader.

        Raises:
            ControlLost: no majority has confirmed the leader.
        """
        ...

    async def spread_settings(
        self, *, term: int, names: Sequence[str], defaults: Sequence[str], user: str
    ) -> None:
        """Give the leader's values of global variables to every node, now and at each later start.

        Args:
            term: the term in which the leader's MariaDB accepted the values.
            names: the variables that were given a value.
            defaults: the variables that return to each server's own configuration.
            user: the user who set them.

        Raises:
            ControlLost: the cluster is not known to have stored the values.
        """
        ...

    async def change_settings(self, *, term: int, values: dict[str, str], user: str) -> None:
        """Set global variables on every node for an administrator; `values` has the SQL for each name.

        Raises:
            ServerError: a value is refused.
            ControlLost: the cluster is not known to have stored the values.
        """
        ...

    async def settings(self) -> Sequence[Mapping[str, str]]:
        """Return one row of strings for each global variable that clients have set for the cluster.

        Raises:
            ControlLost: the node cannot list the variables.
        """
        ...

    async def kill(self, call: KillCall) -> Killed:
        """Kill the matching sessions anywhere in the cluster.

        Raises:
            ControlLost: the KILL may not have been executed.
        """
        ...

    async def interrupt(self, connection_id: int, *, leader: bool, term: int, connection: bool) -> bool:
        """Have MariaDB interrupt one of this proxy's connections; return false if it is committing.

        Args:
            connection_id: MariaDB's own id of the connection.
            leader: the connection is to the leader's MariaDB, not the local one.
            term: the term in which the connection was opened.
            connection: end the connection, not only its statement.

        Raises:
            ControlLost: the statement may not have been interrupted.
        """
        ...

    async def interrupt_at(self, address: str, connection_id: int, *, connection: bool) -> bool:
        """Interrupt a connection on the MariaDB of the member at a peer address; see `interrupt`."""
        ...

    async def report_error(self, report: ErrorReport) -> None:
        """Report an error that may show damage to a server's data.

        Raises:
            ControlLost: the report may be lost.
        """
        ...

    async def is_applying_blocked(self) -> bool:
        """Return whether a session's lock keeps the local MariaDB from applying the log.

        Raises:
            ControlLost: the node cannot find out.
        """
        ...

    async def processes(self, *, described: bool = False) -> Processes:
        """Return the sessions of the whole cluster, as information_schema.PROCESSLIST would show them.

        Args:
            described: return `Processes.sessions` instead of the rows.

        Raises:
            ControlLost: the node cannot list the sessions.
        """
        ...

    async def is_written(self, *, term: int, sequence: int) -> bool:
        """Return whether the event group that a former leader wrote at this GTID sequence is committed.

        Raises:
            ControlLost: the node does not know, or not yet.
        """
        ...

    async def groups_written(
        self, *, term: int, thread_id: int, after: int, definition: bool, marked: bool
    ) -> Sequence[WrittenGroup] | None:
        """Return the event groups that one connection to a former leader's MariaDB has committed.

        Args:
            term: that leader's term.
            thread_id: MariaDB's id of the connection; 0 if it is unknown, so that any group may match.
            after: a committed GTID sequence; only later groups count.
            definition: the connection can only have written DDL.
            marked: the group in question has a commit marker, so groups that name no connection do not count.

        Returns:
            The groups in log order, or None if the log cannot show which are the connection's.

        Raises:
            ControlLost: the node does not know, or not yet.
        """
        ...

    async def take_ids(self, count: int) -> list[int]:
        """Return `count` new snowflake ids in ascending order; at most `id_requests.MAX_IDS`.

        Raises:
            ControlLost: no ids are available now; the message says why.
        """
        ...
