"""A node forwards KILL and process list requests between its proxy workers and all other nodes."""

import contextlib

import msgspec
import trio

from wolfscale.cluster.proxy_calls.member_calls import ask_others
from wolfscale.common.reports.deadly_statements import Ending
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.errors import ConnectionLost, ServerError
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

KILL = "sessions.kill"
INTERRUPT = "sessions.interrupt"
INTERRUPT_READ = "sessions.interrupt_read"
ENDING = "sessions.ending"
UPLOADS = "sessions.uploads"
PROCESSES = "sessions.processes"
HAS_THREAD = "sessions.has_thread"
KILL_SECONDS = 9.0
UPLOADS_SECONDS = 1.0
"""Counting the uploads in progress has this short timeout, because writes are paused meanwhile."""
PROCESSES_SECONDS = 2.0
"""A node that does not report its sessions within this time is left out of the process list."""
SERVER_SECONDS = 1.0
"""MariaDB's threads are left out of the process list if the server does not report them within this time."""
INTERRUPT_SECONDS = 3.0
"""This RPC timeout plus `proxy.session.interruption.COMMIT_SECONDS` stays below `KILL_SECONDS`."""


class InterruptCall(msgspec.Struct, frozen=True, kw_only=True):
    """This RPC request asks the leader of a term to interrupt one proxy connection on its MariaDB."""

    connection_id: int
    term: int
    connection: bool
    unasked: bool = False


class EndingCall(msgspec.Struct, frozen=True, kw_only=True):
    """This RPC request asks the leader of a term why a connection to its MariaDB has ended."""

    connection_id: int
    term: int
    seconds: float


async def sessions_on_leader(node: Node) -> dict[str, dict[str, str]]:
    """Return the sessions that the members report in time, by their connection ids on this leader."""
    return by_leader_connection(await reports_to_leader(node), node.id)


async def reports_to_leader(node: Node) -> list[NodeProcesses]:
    """Return the process lists that this leader and the other members report in time."""
    reports = await ask_others(node, PROCESSES, b"", NodeProcesses, timeout=PROCESSES_SECONDS)
    with contextlib.suppress(WolfScaleError):
        own = await node.call(None, PROCESSES, b"", timeout=PROCESSES_SECONDS)
        reports.append(msgspec.msgpack.decode(own, type=NodeProcesses))
    return reports


class SessionCalls:
    """This class is both client and server of the RPCs that kill and list sessions across the cluster.

    It registers the RPC handlers, so it must be created before the node runs.

    Attributes:
        workers: a caller for each proxy worker that follows this node; the task that serves a worker adds and
            removes its caller.
    """

    def __init__(
        self, node: Node, lifecycle: Lifecycle, clients: ClientSessions, workers: set[Caller]
    ) -> None:
        self.workers = workers
        self._node = node
        self._lifecycle = lifecycle
        self._clients = clients
        node.handle_rpc(KILL, self._on_kill)
        node.handle_rpc(INTERRUPT, self._on_interrupt)
        node.handle_rpc(INTERRUPT_READ, self._on_interrupt_read)
        node.handle_rpc(ENDING, self._on_ending)
        node.handle_rpc(UPLOADS, self._on_uploads)
        node.handle_rpc(PROCESSES, self._on_processes)
        node.handle_rpc(HAS_THREAD, self._on_has_thread)
        lifecycle.count_uploads = self.uploads

    async def kill(self, call: KillCall) -> Killed:
        """Kill the matching sessions anywhere in the cluster.

        An unreachable member may have had the session. In that case the session is gone, or cannot be killed
        now.
        """
        if call.unless_ambiguous and call.id is not None and await self._is_ambiguous(call.id):
            return Killed(ambiguous=1)
        found = [await self._kill_here(call)]
        if found[0].found and call.user is None:
            return found[0]
        found += await ask_others(
            self._node, KILL, msgspec.msgpack.encode(call), Killed, timeout=KILL_SECONDS
        )
        return sum(found, Killed())

    async def interrupt(
        self, connection_id: int, *, leader: bool, term: int, connection: bool, unasked: bool = False
    ) -> bool:
        """Interrupt a connection on the local or the leader's MariaDB; see `NodeCalls.interrupt`.

        Raises:
            WolfScaleError: the connection may not have been interrupted.
        """
        if not leader:
            return await self._interrupt_here(connection_id, connection=connection, unasked=unasked)
        call = InterruptCall(connection_id=connection_id, term=term, connection=connection, unasked=unasked)
        response = await self._node.call(
            None, INTERRUPT, msgspec.msgpack.encode(call), timeout=INTERRUPT_SECONDS
        )
        return response == b"\x01"

    async def interrupt_at(self, address: str, connection_id: int, *, connection: bool) -> bool:
        """Interrupt a connection on the MariaDB of the member at a peer address; see `interrupt`."""
        member = self._node.member
        if member is not None and member.address == address:
            return await self._interrupt_here(connection_id, connection=connection)
        call = msgspec.msgpack.encode((connection_id, connection))
        return await self._node.call(address, INTERRUPT_READ, call, timeout=INTERRUPT_SECONDS) == b"\x01"

    async def ending_of(self, connection_id: int, *, leader: bool, term: int, seconds: float) -> Ending:
        """Return why a connection to the local or the leader's MariaDB has ended; see `NodeCalls.ending_of`.

        Raises:
            WolfScaleError: that is not known.
        """
        if not leader:
            return await self._ending_here(connection_id, seconds)
        call = msgspec.msgpack.encode(EndingCall(connection_id=connection_id, term=term, seconds=seconds))
        return Ending((await self._node.call(None, ENDING, call, timeout=SERVER_SECONDS)).decode())

    async def uploads(self) -> int:
        """Return how many commands the proxies of all nodes are streaming to the leader and cannot resend.

        A member that does not respond promptly is counted as having none.
        """
        here = await self._uploads_here()
        return here + sum(await ask_others(self._node, UPLOADS, b"", int, timeout=UPLOADS_SECONDS))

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
            response = await self._node.call(None, HAS_THREAD, str(number).encode(), timeout=SERVER_SECONDS)
        except WolfScaleError:
            return False  # KILL must work with a leader that hangs
        return response == b"\x01" and is_ambiguous(await self._reports(), number)

    async def _reports(self) -> list[NodeProcesses]:
        reports = [await self._processes_here()]
        reports += await ask_others(self._node, PROCESSES, b"", NodeProcesses, timeout=PROCESSES_SECONDS)
        return reports

    async def _processes_here(self) -> NodeProcesses:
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

    async def _kill_here(self, call: KillCall) -> Killed:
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

    async def _on_ending(self, payload: bytes) -> bytes:
        call = msgspec.msgpack.decode(payload, type=EndingCall)
        if self._node.term != call.term:
            raise DatabaseUnavailable("the leader has changed meanwhile")
        return (await self._ending_here(call.connection_id, call.seconds)).value.encode()

    async def _uploads_here(self) -> int:
        count = 0
        for worker in list(self.workers):
            with trio.move_on_after(UPLOADS_SECONDS), contextlib.suppress(ControlLost):
                count += await worker.request("uploads")
        return count

    async def _on_uploads(self, payload: bytes) -> bytes:
        return msgspec.msgpack.encode(await self._uploads_here())

    async def _on_processes(self, _payload: bytes) -> bytes:
        return msgspec.msgpack.encode(await self._processes_here())

    async def _on_has_thread(self, payload: bytes) -> bytes:
        try:
            ids = await self._clients.ids()
        except (ServerError, ConnectionLost) as error:
            raise DatabaseUnavailable(str(error)) from error
        return b"\x01" if int(payload) in ids else b"\x00"

    async def _on_kill(self, payload: bytes) -> bytes:
        killed = await self._kill_here(msgspec.msgpack.decode(payload, type=KillCall))
        return msgspec.msgpack.encode(killed)

    async def _on_interrupt_read(self, payload: bytes) -> bytes:
        connection_id, connection = msgspec.msgpack.decode(payload, type=tuple[int, bool])
        return b"\x01" if await self._interrupt_here(connection_id, connection=connection) else b"\x00"

    async def _on_interrupt(self, payload: bytes) -> bytes:
        call = msgspec.msgpack.decode(payload, type=InterruptCall)
        if self._lifecycle.primary_term != call.term:
            raise DatabaseUnavailable("the leader has changed meanwhile")
        done = await self._interrupt_here(
            call.connection_id, connection=call.connection, unasked=call.unasked
        )
        return b"\x01" if done else b"\x00"
