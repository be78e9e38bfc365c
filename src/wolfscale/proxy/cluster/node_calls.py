# mypy: disable-error-code="empty-body"
"""Each call of a proxy to its node is declared here, and has its handler in `app.proxies.call_handlers`."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any

import msgspec

from wolfscale.common.reports.deadly_statements import DeadlyStatement, Ending
from wolfscale.common.reports.statements import StatementOrder, StatementReport
from wolfscale.mysql.binlog.rows import WrittenGroup
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.table_locks import TableLock
from wolfscale.mysql.writes import Write
from wolfscale.proxy.cluster.declared_calls import OnNewTerm, call
from wolfscale.proxy.cluster.error_reports import ErrorReport
from wolfscale.proxy.cluster.kill_calls import KillCall, Killed
from wolfscale.proxy.cluster.processes import Processes
from wolfscale.proxy.cluster.replica_safe_names import ReplicaSafety
from wolfscale.proxy.sql.state_use import Name, StateUse

Ask = Callable[..., Awaitable[Any]]
"""This function sends a request to the node, as `Caller.request` does."""
Slots = tuple[int, ...]
"""These are the slots of an InnoDB table and of all tables that cascade to it; any other table has none."""
SLOW_CALL_SECONDS = 30.0
"""Proxy and node wait so long for a call of many queries, each of which is slow on a full machine."""


class News(msgspec.Struct, frozen=True, kw_only=True):
    """This record brings a copy of `PublishedChanges` up to date.

    Attributes:
        changed: the slots that are new, each with its GTID sequence.
        forgotten: a GTID sequence up to which that list may be incomplete.
    """

    examined: int
    barrier: int
    changed: list[tuple[int, int]]
    forgotten: int
    # 0.7.0: its proxies use no record without these two fields, but do not read the first.
    visible: int = 0
    is_shown: bool = True


class Sources(msgspec.Struct, frozen=True, kw_only=True):
    """This response has the slots of some tables, which hold until the next barrier after `barrier`."""

    barrier: int
    slots: list[Slots]


class ZoneVerdict(msgspec.Struct, frozen=True, kw_only=True):
    """A verdict is the leader's response about the writes of one statement.

    Attributes:
        global_zones: those of their zones that differ from the global one at most in name.
        refusal: why replicas would get another result, or "" if they would not.
    """

    global_zones: Sequence[str] = ()
    refusal: str = ""


class NodeCalls:
    """This object sends calls to a node. One that raises `ControlLost` may or may not have been executed."""

    def __init__(self, ask: Ask) -> None:
        self._ask = ask

    async def request(self, name: str, **arguments: Any) -> Any:
        """Send a request to the node, and return its result as it came."""
        return await self._ask(name, **arguments)

    @call("accounts", on_new_term=OnNewTerm.REPEAT)
    async def account_rows(self, user: str, *, on_leader: bool = False) -> list[dict[str, Any]] | None:
        """Return the rows of mysql.global_priv that have this user name or none, here or on the leader.

        The result is None if the leader's MariaDB is needed and lost.
        """

    @call("ids", on_new_term=OnNewTerm.REPEAT)
    async def ids(self, count: int) -> list[int]:
        """Return `count` new snowflake ids in ascending order; at most `id_requests.MAX_IDS`."""

    @call("members")
    async def members(self) -> list[dict[str, str]]:
        """Return one row for each member of the cluster, as strings by column name."""

    # 0.7.0: its imports ask this.
    @call("releases")
    async def releases(self) -> dict[str, str]:
        """Return each member's version of WolfScale by name; it is empty if the member was never heard."""

    @call("read_position", needs_leader=True, on_new_term=OnNewTerm.REPEAT)
    async def read_position(self) -> int:
        """Return the committed GTID sequence, after a majority has confirmed the leader."""

    @call("follow_server")
    async def follow_server(self) -> None:
        """Have the node's MariaDB apply each commit at once and by itself, for a while."""

    @call("report_unchecked_reads")
    async def report_unchecked_reads(self) -> None:
        """Report that sessions of this worker read without waiting for other nodes' writes."""

    @call("table_changes")
    async def table_changes(self, after: int | None, through: int) -> News | None:
        """Have the node publish up to the GTID sequence `through`, and return what came after `after`."""

    @call("table_sources")
    async def table_sources(self, tables: Sequence[TableName]) -> Sources:
        """Return the slots in which the changes of these tables are published."""

    @call("plain_names")
    async def plain_names(self, names: Sequence[TableName], since: int | None) -> ReplicaSafety:
        """Return which names are replica-safe, and have been since the GTID sequence `since` if
        one is given.
        """

    @call("intent_begin", needs_leader=True, on_new_term=OnNewTerm.FAIL)
    async def set_mark(
        self,
        connection_id: int,
        *,
        term: int = 0,
        tables: Sequence[TableName] | None = None,
        is_program: bool = False,
    ) -> None:
        """Have the leader's node write its DDL marker to disk before a statement other than ordinary DML.

        Args:
            connection_id: the id of the connection to the leader, by which `clear_mark` names the mark.
            term: that leader's term; 0 stands for any.
            tables: the tables whose rows the statement may change; None if its text does not show them.
            is_program: the command may run several statements, as a CALL does.
        """

    @call("intent_end", needs_leader=True, on_new_term=OnNewTerm.FAIL)
    async def clear_mark(self, connection_id: int, *, term: int = 0, finished: bool) -> None:
        """Report that the marked statement has ended; `finished` is false if its end was not seen."""

    @call("is_stateless")
    async def is_stateless(self, *, term: int, procedure: TableName) -> bool:
        """Return whether the leader of a term finds a procedure stateless by the present definitions."""

    @call("state_uses", needs_leader=True, on_new_term=OnNewTerm.FAIL, timeout_seconds=SLOW_CALL_SECONDS)
    async def state_uses(self, *, term: int, names: Sequence[Name]) -> Sequence[tuple[Name, StateUse]]:
        """Return which session state is used by the definitions of these names, and by all behind them."""

    @call("check_zones", needs_leader=True, on_new_term=OnNewTerm.FAIL)
    async def check_zones(self, *, term: int, writes: Sequence[Write]) -> ZoneVerdict:
        """Return whether replicas would compute other generated columns for some writes than the leader."""

    @call("lock_tables", needs_leader=True, on_new_term=OnNewTerm.FAIL)
    async def report_table_locks(self, *, term: int, begins: bool) -> None:
        """Have the leader demand the locks that transactions have deferred, for `lock_demand.HOLD_SECONDS`.

        Args:
            term: the leader's term.
            begins: a session is about to lock tables; otherwise it still has them locked.
        """

    @call("write_locks", needs_leader=True, on_new_term=OnNewTerm.FAIL)
    async def report_write_locks(
        self,
        *,
        term: int,
        holder: int,
        holds: bool,
        locks: Sequence[TableLock] | None = None,
        connection_id: int = 0,
    ) -> None:
        """Have reads come to the leader for `write_locks.LAPSE_SECONDS`, or no more for this holder.

        The holder has `locks` besides those that it has reported before; None stands for all tables.
        They do not lapse while the leader's MariaDB has the connection that takes them.
        """

    @call("is_overtaken", needs_leader=True)
    async def is_overtaken(self, *, term: int, tables: Sequence[TableName], after: int) -> bool:
        """Return whether a statement after a GTID sequence may have needed one of these tables' locks."""

    @call("confirm_replay", needs_leader=True, on_new_term=OnNewTerm.FAIL)
    async def confirm_replay(self, *, term: int, former_term: int) -> bool:
        """Return whether the barrier of `term` is still closed, and none has opened since `former_term`."""

    @call("is_written", needs_leader=True, on_new_term=OnNewTerm.REPEAT)
    async def is_written(self, *, term: int, sequence: int) -> bool:
        """Return whether the event group that a former leader wrote at this GTID sequence is committed."""

    @call("groups_written", needs_leader=True, on_new_term=OnNewTerm.REPEAT)
    async def groups_written_by(
        self,
        *,
        term: int,
        thread_id: int,
        after: int,
        definition: bool = False,
        marked: bool = False,
        tag: bytes = b"",
        end_tag: bytes = b"",
        table: TableName | None = None,
    ) -> Sequence[WrittenGroup] | None:
        """Return the event groups that one connection to a former leader's MariaDB has committed.

        Args:
            term: that leader's term.
            thread_id: MariaDB's id of the connection.
            after: a GTID sequence of that leader; only later groups count.
            definition: the connection can only have written DDL.
            marked: the group in question has a commit marker, so groups that name no connection do not count.
            tag: the tag before the statement in question, which a proxy of release 0.7.0 sends.
            end_tag: the tag after it, if it has one. A node of 0.7.0 must not take this for `tag`: it would
                miss the tag in the log, and conclude that the statement has not run.
            table: the InnoDB table that it names as its target, if that is certain.

        Returns:
            The groups in log order, or None if the log cannot show which are the connection's.
        """

    # 0.7.0: its proxies send this if `thread_id` is 0.
    @call("groups_written_by_unknown", needs_leader=True, on_new_term=OnNewTerm.REPEAT)
    async def groups_written_by_unknown(
        self,
        *,
        term: int,
        thread_id: int,
        after: int,
        definition: bool = False,
        marked: bool = False,
        tag: bytes = b"",
        end_tag: bytes = b"",
        table: TableName | None = None,
    ) -> Sequence[WrittenGroup] | None:
        """Return what `groups_written_by` does for the `thread_id` 0, which is not known."""

    @call("settings")
    async def settings(self) -> list[dict[str, str]]:
        """Return one row of strings for each global variable that clients have set for the cluster."""

    @call("spread_settings", needs_leader=True, on_new_term=OnNewTerm.FAIL, timeout_seconds=SLOW_CALL_SECONDS)
    async def spread_settings(
        self, *, term: int, names: Sequence[str], defaults: Sequence[str], user: str
    ) -> None:
        """Give the leader's values of global variables to every node, now and at each later start.

        Args:
            term: the term in which the leader's MariaDB accepted the values.
            names: the variables that were given a value.
            defaults: the variables that return to each server's own configuration.
            user: the user who set them.
        """

    @call("change_settings", needs_leader=True, on_new_term=OnNewTerm.FAIL, timeout_seconds=SLOW_CALL_SECONDS)
    async def change_settings(
        self, *, term: int, values: dict[str, str], user: str
    ) -> tuple[int, str, str] | None:
        """Set global variables on every node for an administrator; `values` has the SQL for each name.

        Returns:
            The error number, SQLSTATE and message if a value is refused, otherwise None.
        """

    @call("kill")
    async def kill(self, call: KillCall) -> Killed:
        """Kill the matching sessions anywhere in the cluster."""

    @call("interrupt")
    async def interrupt(
        self, connection_id: int, *, leader: bool, term: int, connection: bool, unasked: bool = False
    ) -> bool:
        """Have MariaDB interrupt one of this proxy's connections; return false if it is left alone.

        Args:
            connection_id: MariaDB's own id of the connection.
            leader: the connection is to the leader's MariaDB, not the local one.
            term: the term in which the connection was opened.
            connection: end the connection, not only its statement.
            unasked: no user has asked for it, so besides a commit all is left alone that a KILL would harm.
        """

    @call("ending")
    async def ending_of(self, connection_id: int, *, leader: bool, term: int, seconds: float) -> Ending:
        """Return why a connection has ended, which was opened so many seconds ago; see `interrupt`."""

    @call("interrupt_at")
    async def interrupt_at(self, address: str, connection_id: int, *, connection: bool) -> bool:
        """Interrupt a connection on the MariaDB of the member at a peer address; see `interrupt`."""

    @call("interrupt_lost")
    async def interrupt_lost(self, term: int, connection_ids: Sequence[int]) -> Sequence[int]:
        """Have this node, as a term's leader, end a lost link's connections; return those that it spares."""

    @call("report_error")
    async def report_error(self, report: ErrorReport) -> None:
        """Report an error that may show damage to a server's data."""

    @call("report_deadly")
    async def report_deadly(self, statement: DeadlyStatement) -> None:
        """Have status name a statement that was in flight on two servers that were lost."""

    @call("is_applying_blocked")
    async def is_applying_blocked(self) -> bool:
        """Return whether a session's lock keeps the local MariaDB from applying the log."""

    @call("sessions")
    async def sessions(self) -> list[dict[str, str]]:
        """Return the sessions of the proxies that follow this node."""

    @call("processes")
    async def process_list(self, *, described: bool = False) -> Processes:
        """Return the sessions of the whole cluster: as rows, or with `described` in `Processes.sessions`."""

    @call("statements")
    async def statements(self, order: StatementOrder, limit: int, user: str | None) -> StatementReport:
        """Return the cluster's statistics by digest; see `StatementSource`."""

    @call("report")
    async def report_counters(self, counters: dict[str, int]) -> None:
        """Report the statistics of one of the node's own workers."""

    @call("peer_sessions")
    async def report_peer_sessions(self, open: int) -> None:
        """Report how many sessions of other nodes one of the node's own workers serves."""

    @call("leader_link")
    async def report_leader_link(self, problem: str) -> None:
        """Report why one of the node's own workers can open no session on the leader; empty if it can."""

    @call("drained")
    async def report_drained(self) -> None:
        """Report that one of the node's own workers has no clients left."""
