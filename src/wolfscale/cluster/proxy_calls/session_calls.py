"""A node forwards KILL and process list requests between its proxy workers and all other nodes."""

import contextlib

import msgspec
import trio

from wolfscale.common.reports.deadly_statements import Ending
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.node.declared_rpcs import RpcService, rpc
from wolfscale.node.node import Node
from wolfscale.proxy.cluster.control_stream import Caller
from wolfscale.proxy.cluster.kill_calls import KillCall, Killed
from wolfscale.proxy.cluster.node_names import node_name
from wolfscale.proxy.cluster.processes import (
    COLUMNS,
    NodeProcesses,
    Processes,
    Row,
    by_leader_connection,
    is_ambiguous,
    merged,
)
from wolfscale.proxy.errors import ControlLost
from wolfscale.replication.errors import DatabaseUnavailable
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.mariadb.client_sessions import ClientSessions

KILL_SECONDS = 9.0
UPLOADS_SECONDS = 1.0
"""Counting the uploads in progress has this short timeout, because writes are paused meanwhile."""
PROCESSES_SECONDS = 2.0
"""A node that does not report its sessions within this time is left out of the process list."""
SERVER_SECONDS = 1.0
"""MariaDB's threads are left out of the process list if the server does not report them within this time."""
INTERRUPT_SECONDS = 3.0
"""This RPC timeout plus `proxy.session.interruption.COMMIT_SECONDS` stays below `KILL_SECONDS`."""


async def sessions_on_leader(node: Node) -> dict[str, dict[str, str]]:
    """Return the sessions that the members report in time, by their connection ids on this leader."""
    return by_leader_connection(await reports_to_leader(node), node.id)


async def reports_to_leader(node: Node) -> list[NodeProcesses]:
    """Return the process lists that this leader and the other members report in time."""
    report = SessionCalls.report.sent_by(node)
    reports = await report.on_others()
    with contextlib.suppress(WolfScaleError):
        reports.append(await report())
    return reports


class SessionCalls(RpcService):
    """This class is both client and server of the RPCs that kill and list sessions across the cluster.

    Attributes:
        workers: a caller for each proxy worker that follows this node; the task that serves a worker adds and
            removes its caller.
    """

    def __init__(
        self, node: Node, lifecycle: Lifecycle, clients: ClientSessions, workers: set[Caller]
    ) -> None:
        self.workers = workers
        super().__init__(node)
        self._lifecycle = lifecycle
        self._clients = clients
        lifecycle.count_uploads = self.uploads

    async def kill(self, call: KillCall) -> Killed:
        """Kill the matching sessions anywhere in the cluster.

        An unreachable member may have had the session. In that case the session is gone, or cannot be killed
        now.
        """
        if call.unless_ambiguous and call.id is not None and await self._is_ambiguous(call.id):
            return Killed(ambiguous=1)
        killed = await self._kill.here(call)
        return killed if killed.found and call.user is None else sum(await self._kill.on_others(call), killed)

    async def interrupt(
        self, connection_id: int, *, leader: bool, term: int, connection: bool, unasked: bool = False
    ) -> bool:
        """Interrupt a connection on the local or the leader's MariaDB; see `NodeCalls.interrupt`.

        Raises:
            WolfScaleError: the connection may not have been interrupted.
        """
        if not leader:
            return await self._interrupt_here(connection_id, connection=connection, unasked=unasked)
        return await self._interrupt_on_leader(
            connection_id=connection_id, term=term, connection=connection, unasked=unasked
        )

    async def interrupt_at(self, address: str, connection_id: int, *, connection: bool) -> bool:
        """Interrupt a connection on the MariaDB of the member at a peer address; see `interrupt`."""
        member = self._node.member
        if member is not None and member.address == address:
            return await self._interrupt_here(connection_id, connection=connection)
        return await self._interrupt_read.at(address, connection_id, connection=connection)

    async def ending_of(self, connection_id: int, *, leader: bool, term: int, seconds: float) -> Ending:
        """Return why a connection to the local or the leader's MariaDB has ended; see `NodeCalls.ending_of`.

        Raises:
            WolfScaleError: that is not known.
        """
        if not leader:
            return await self._ending_here(connection_id, seconds)
        return await self._ending_on_leader(connection_id, term, seconds)

    async def uploads(self) -> int:
        """Return how many commands the proxies of all nodes are streaming to the leader and cannot resend.

        A member that does not respond promptly is counted as having none.
        """
        return await self._uploads.here() + sum(await self._uploads.on_others())

    async def is_applying_blocked(self) -> bool:
        """Return whether this node's MariaDB cannot apply the log because a session holds a lock.

        Raises:
            DatabaseUnavailable: MariaDB cannot be queried.
        """
        try:
            return await self._lifecycle.is_applying_blocked()
        except (ServerError, ConnectionLost) as error:
            raise DatabaseUnavailable(str(error)) from error

    async def listed(self) -> list[dict[str, str]]:
        """Return the sessions of the proxy workers that follow this node, ordered by id."""
        rows: list[dict[str, str]] = []
        for worker in list(self.workers):
            try:
                rows += await worker.request("sessions")
            except ControlLost:
                continue
        return sorted(rows, key=lambda row: int(row["Id"]))

    async def processes(self, *, described: bool = False) -> Processes:
        """Return the process list of the whole cluster, merged from all nodes and their servers.

        Args:
            described: return `Processes.sessions` instead of the rows.
        """
        reports = await self._reports()
        known = {node.node for node in reports}
        unresponsive = [
            node_name(member.id) for member in self._node.membership.members if member.id not in known
        ]
        processes = merged(reports, unresponsive)
        if described:
            return Processes(rows=[], silent=unresponsive, sessions=processes.sessions)
        return msgspec.structs.replace(processes, sessions=[])

    async def _is_ambiguous(self, number: int) -> bool:
        """Ask the leader first, so that a KILL seldom has to wait for the reports of all members."""
        if self._node.leader is None:
            return False
        try:
            has_thread = await self._has_thread(str(number).encode())
        except WolfScaleError:
            return False  # KILL must work with a leader that hangs
        return has_thread and is_ambiguous(await self._reports(), number)

    async def _reports(self) -> list[NodeProcesses]:
        return [await self.report.here(), *await self.report.on_others()]

    @rpc("sessions.processes", PROCESSES_SECONDS)
    async def report(self) -> NodeProcesses:
        """Return the sessions of this node's proxies, and the threads of its MariaDB."""
        columns: tuple[str, ...] = COLUMNS
        threads: list[Row] = []
        # List the threads first, so that a new session's thread is not mistaken for a foreign one.
        with (
            trio.move_on_after(SERVER_SECONDS),
            contextlib.suppress(ServerError, ConnectionLost, WolfScaleError, OSError),
        ):
            columns, threads = await self._lifecycle.threads()
        return NodeProcesses(
            node=self._node.id,
            leads=self._lifecycle.primary_term is not None,
            sessions=await self.listed(),
            columns=columns,
            threads=threads,
        )

    @rpc("sessions.kill", KILL_SECONDS)
    async def _kill(self, call: KillCall, /) -> Killed:
        killed = Killed()
        for worker in list(self.workers):
            try:
                response = await worker.request("kill", call=msgspec.to_builtins(call))
            except ControlLost:
                continue
            killed += msgspec.convert(response, Killed)
        return killed

    async def _interrupt_here(self, connection_id: int, *, connection: bool, unasked: bool = False) -> bool:
        try:
            if unasked:
                return not await self._clients.interrupt_harmlessly({connection_id}, connection=connection)
            return await self._lifecycle.interrupt(connection_id, connection=connection)
        except (ServerError, ConnectionLost) as error:
            raise DatabaseUnavailable(str(error)) from error

    async def _ending_here(self, connection_id: int, seconds: float) -> Ending:
        try:
            return await self._clients.ending_of(connection_id, seconds=seconds)
        except ServerError as error:
            raise DatabaseUnavailable(str(error)) from error

    @rpc("sessions.ending", SERVER_SECONDS)
    async def _ending_on_leader(self, connection_id: int, term: int, seconds: float) -> Ending:
        if self._node.term != term:
            raise DatabaseUnavailable("the leader has changed meanwhile")
        return await self._ending_here(connection_id, seconds)

    @rpc("sessions.uploads", UPLOADS_SECONDS)
    async def _uploads(self) -> int:
        count = 0
        for worker in list(self.workers):
            with trio.move_on_after(UPLOADS_SECONDS), contextlib.suppress(ControlLost):
                count += await worker.request("uploads")
        return count

    @rpc("sessions.has_thread", SERVER_SECONDS, as_number=True)
    async def _has_thread(self, digits: bytes, /) -> bool:
        try:
            return int(digits) in await self._clients.ids()
        except (ServerError, ConnectionLost) as error:
            raise DatabaseUnavailable(str(error)) from error

    @rpc("sessions.interrupt_read", INTERRUPT_SECONDS, as_array=True, as_number=True)
    async def _interrupt_read(self, connection_id: int, *, connection: bool) -> bool:
        return await self._interrupt_here(connection_id, connection=connection)

    @rpc("sessions.interrupt", INTERRUPT_SECONDS, as_number=True)
    async def _interrupt_on_leader(
        self, *, connection_id: int, term: int, connection: bool, unasked: bool = False
    ) -> bool:
        if self._lifecycle.primary_term != term:
            raise DatabaseUnavailable("the leader has changed meanwhile")
        return await self._interrupt_here(connection_id, connection=connection, unasked=unasked)
