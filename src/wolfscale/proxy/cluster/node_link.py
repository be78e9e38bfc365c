"""`NodeLink` adds to a proxy's calls what it batches, what it remembers, and what older nodes need."""

from collections.abc import Awaitable, Sequence

import msgspec

from wolfscale.mysql.binlog.rows import WrittenGroup
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.table_locks import TableLock
from wolfscale.mysql.writes import Write
from wolfscale.proxy.cluster.accounts import Account, parse_accounts
from wolfscale.proxy.cluster.declared_calls import UNKNOWN_REQUEST
from wolfscale.proxy.cluster.id_requests import IdRequests
from wolfscale.proxy.cluster.node_calls import Ask, NodeCalls, ZoneVerdict
from wolfscale.proxy.cluster.processes import POOLED, Processes
from wolfscale.proxy.cluster.shared_numbers import SharedNumbers
from wolfscale.proxy.cluster.standing_marks import StandingMarks
from wolfscale.proxy.cluster.stateless_procedures import StatelessProcedures
from wolfscale.proxy.cluster.stored_programs import StoredPrograms
from wolfscale.proxy.cluster.table_changes import TableChanges
from wolfscale.proxy.cluster.zone_verdicts import ZoneVerdicts, unchecked
from wolfscale.proxy.errors import AccountsLost, ControlLost
from wolfscale.proxy.sql.state_use import Name, StateUse


class NodeLink(NodeCalls):
    """Sessions reach a node through this object, whose methods all raise `ControlLost` if they fail.

    Attributes:
        tables: what the node publishes of the changes of tables.
        marks: the DDL markers that `intent_begin` has set, and that are still on the leader's disk.
        procedures: what the leader's node has said about procedures.
        programs: what it has said about the session state that stored programs use.
        zones: what it has said about writes outside the global time zone.
    """

    def __init__(self, ask: Ask, numbers: SharedNumbers | None) -> None:
        super().__init__(ask)
        self.tables = TableChanges(self, numbers)
        self.marks = StandingMarks(self)
        self.procedures = StatelessProcedures(self)
        self.programs = StoredPrograms(self._state_uses)
        self.zones = ZoneVerdicts(self._check_zones)
        self._id_requests = IdRequests(self.ids)

    async def accounts(self, user: str, *, on_leader: bool = False) -> Sequence[Account]:
        """Return the accounts that a client may be logged in to: those with its name, and anonymous ones.

        Raises:
            AccountsLost: the leader's MariaDB is needed and lost.
        """
        if (rows := await self.account_rows(user, on_leader=on_leader)) is None:
            raise AccountsLost
        return parse_accounts(rows)

    async def take_ids(self, count: int) -> list[int]:
        """Return new ids as `ids` does, with one call for all sessions that wait."""
        return await self._id_requests.take(count)

    async def intent_begin(
        self,
        connection_id: int,
        *,
        term: int,
        tables: frozenset[TableName] | None = None,
        is_program: bool = False,
    ) -> None:
        """Set the connection's DDL marker as `set_mark` does, unless it still stands."""
        await self.marks.begin(connection_id, term, tables, is_program=is_program)

    async def intent_end(self, connection_id: int, *, term: int, finished: bool) -> None:
        """Clear the connection's DDL marker as `clear_mark` does, unless another statement soon needs it."""
        await self.marks.end(connection_id, term, finished=finished)

    async def lock_tables(self, *, term: int, begins: bool) -> None:
        """Send `report_table_locks`, unless the node is of a release that lacks it."""
        await _unless_unknown(self.report_table_locks(term=term, begins=begins))

    async def write_locks(
        self,
        *,
        term: int,
        holder: int,
        holds: bool,
        locks: Sequence[TableLock] | None,
        connection_id: int = 0,
    ) -> None:
        """Send `report_write_locks`, unless the node is of a release that lacks it."""
        await _unless_unknown(
            self.report_write_locks(
                term=term, holder=holder, holds=holds, locks=locks, connection_id=connection_id
            )
        )

    async def _state_uses(self, *, term: int, names: Sequence[Name]) -> Sequence[tuple[Name, StateUse]]:
        return await _unless_unknown(self.state_uses(term=term, names=names)) or ()

    async def _check_zones(self, *, term: int, writes: Sequence[Write]) -> ZoneVerdict:
        try:
            return await self.check_zones(term=term, writes=writes)
        except ControlLost as error:
            if UNKNOWN_REQUEST not in str(error):
                raise
            return unchecked(writes)

    async def processes(self, *, described: bool = False) -> Processes:
        """Return the `process_list`, or as much of it as a node of an older release can describe."""
        processes = await self.process_list(described=described)
        if described and processes.rows:
            # Such a node ignores `described`, and describes only its own sessions.
            sessions = [row for row in await self.sessions() if POOLED not in row]
            return msgspec.structs.replace(processes, sessions=sessions, silent=["other nodes"])
        return processes

    async def groups_written(
        self,
        *,
        term: int,
        thread_id: int,
        after: int,
        definition: bool,
        marked: bool,
        tag: bytes = b"",
        table: TableName | None = None,
    ) -> Sequence[WrittenGroup] | None:
        """Return the `groups_written_by` a connection, whose `thread_id` is 0 if it is unknown."""
        # An older node would report that connection 0 wrote nothing; it refuses the second call instead.
        written = self.groups_written_by if thread_id else self.groups_written_by_unknown
        # A node that knows no markers or tags ignores them, and reports that the log cannot show the groups.
        return await written(
            term=term,
            thread_id=thread_id,
            after=after,
            definition=definition,
            marked=marked,
            end_tag=tag,
            table=table,
        )


async def _unless_unknown[Result](call: Awaitable[Result]) -> Result | None:
    try:
        return await call
    except ControlLost as error:
        if UNKNOWN_REQUEST not in str(error):
            raise
        return None
