"""A session runs one client's commands in order, and responds to each before it reads the next.

bench/RESULTS.md has the memory that an idle session takes.
"""

import contextlib
import time
from functools import cached_property

import trio

from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.proxy_protocol import client_address
from wolfscale.mysql.results import build_error
from wolfscale.proxy import audit_trail
from wolfscale.proxy.backend.response import ClientGone, PartlySent
from wolfscale.proxy.backend.upload import HEAD_BYTES, Upload
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.kill_calls import KillCall
from wolfscale.proxy.cluster.processes import REPLAYABLE
from wolfscale.proxy.errors import (
    ConnectionKilled,
    CutInTwo,
    InterruptedByStop,
    OutcomeUnknown,
    ProxyError,
    ProxyStopping,
    QueryInterrupted,
    TransactionLost,
    UnfinishedAtStop,
)
from wolfscale.proxy.execution.connections import Phase
from wolfscale.proxy.execution.release import ConnectionRelease
from wolfscale.proxy.execution.steps import take_steps
from wolfscale.proxy.login.login import LoggedIn
from wolfscale.proxy.relay.relay import Arrival
from wolfscale.proxy.routing import why_reads_stay
from wolfscale.proxy.rules.statement import Effect
from wolfscale.proxy.session.admin.session_list import STANDALONE
from wolfscale.proxy.session.assembly import Worker, assemble
from wolfscale.proxy.session.client import Client
from wolfscale.proxy.session.departure import Departure
from wolfscale.proxy.session.draining import (
    INTERRUPT_SECONDS,
    MIN_REQUEST_SECONDS,
    POLL_SECONDS,
    is_pool_check,
)
from wolfscale.proxy.session.idle import Lifetime
from wolfscale.proxy.session.pipelines import Pipeline
from wolfscale.proxy.session.stalls import Stalls
from wolfscale.proxy.split.leader_locks import take_deferred_locks
from wolfscale.proxy.state.transaction.states import Split

_EMPTY = bytes((Command.SLEEP,))
"""MariaDB treats an empty packet as this command: it reports an unknown command and continues."""
_NAMES = {int(command): f"COM_{command.name}" for command in Command}


class Session:
    """A session serves one logged-in client.

    Attributes:
        own_errors: the last error of each number that the proxy itself has sent to the node's data API.
    """

    def __init__(self, client: Client, logged_in: LoggedIn, backends: Backends, worker: Worker) -> None:
        """Begin a session.

        Args:
            client: the client that has logged in.
            logged_in: the result of its login.
            backends: the servers that the session uses.
            worker: the objects that the worker's sessions share.
        """
        self.id = client.id
        self._began = time.monotonic()
        self._leaving: tuple[float, float] | None = None
        """The session was told to leave at this time, and given so many seconds for its request."""
        self._is_to_release = False
        self._is_given_up = False
        """A stop has ended the session in the middle of a command."""
        self._client = client.packets
        self._backends = backends
        parts = assemble(client.packets, client.id, logged_in, backends, worker)
        self.context = parts.context
        self.context.facts.is_own = client.is_own
        self.own_errors: dict[int, ProxyError] = {}
        self.prepared = parts.prepared
        self._replay = parts.replay
        self._statistics = worker.statistics
        self._classifier = worker.classifier
        self._journal = parts.context.journal
        self._facts = parts.context.facts
        self.connections = parts.context.connections
        self.meter = parts.context.meter
        self._fast_path = parts.fast_path
        self._process_lists = parts.process_lists
        self._commands = parts.commands
        self._batches = parts.batches
        self.interruption = parts.interruption
        self._activity = parts.activity
        self._release = ConnectionRelease(parts.context, parts.prepared)
        self._held_connections = worker.held_connections
        self._relayed = parts.relayed
        self._idle: trio.CancelScope | None = None
        """A session that the relay cannot serve waits for its next command in this scope."""
        self._hangups = worker.hangups
        self._departure = Departure(client.packets, parts.relayed, self.connections, parts.interruption)
        self._stalls = Stalls(self._departure.stream, parts.relayed, parts.context)
        # No part may refer to the session, or only the garbage collector could free them all.
        self._lifetime = Lifetime(
            context=self.context,
            activity=self._activity,
            idle_sessions=worker.idle_sessions,
            is_sending=lambda: parts.relayed is not None and parts.relayed.is_sending,
            end=self._departure.end_idle,
        )
        client.packets.max_payload_bytes = HEAD_BYTES

    @cached_property
    def _pipeline(self) -> Pipeline:
        return Pipeline(self._client, self.context, self._batches, self._activity.begin)

    async def run(self) -> None:
        """Serve the client until it leaves. Nothing that the client or a server does raises an exception."""
        self._lifetime.begin()
        self._held_connections.watch(self)
        has_left = False
        watching = self._hangups.watching(self._departure.stream.socket.fileno(), self._departure.on_hangup)
        try:
            with self.interruption.scope, watching:
                has_left = await self._serve()
            if self._is_given_up and not self._client.has_responded:
                self._statistics.outcomes_unknown += 1
                unfinished = UnfinishedAtStop()
                with trio.move_on_after(1):
                    await self._try_error(unfinished.errno, unfinished.sqlstate, str(unfinished))
        except RemoteProtocolError as error:
            with trio.move_on_after(1):
                await self._try_error(error.errno, error.sqlstate, str(error))
        except ConnectionLost, ClientGone, PartlySent:
            pass
        finally:
            self.context.meter.end(time.monotonic(), Errno.QUERY_INTERRUPTED)
            self._lifetime.close()
            self._held_connections.forget(self)
            self.interruption.ended.set()
            await self.connections.aclose(to_pool=has_left)

    async def _serve(self) -> bool:
        """Serve commands until the session ends, and return whether the client has sent COM_QUIT."""
        while True:
            try:
                command = await self._next_command()
                # Another level could send the rest of a transaction to a server that lacks its snapshot.
                if self.connections.phase is Phase.OUTDATED and not self._lifetime.in_transaction:
                    self.context.take_user_rules()
                    self.connections.phase = Phase.OPEN
                if isinstance(command, Upload):
                    self._activity.begin(command.head)
                    try:
                        await self._commands.run_long(command)
                        self.context.meter.end(time.monotonic())
                        # A leader that steps down lets the whole upload finish, including this query.
                        await self.context.user_variable_reads.after_command()
                    finally:
                        self.connections.passing_on = False
                elif command[:1] == b"\x01":
                    return True
                elif self._leaving is not None and self._is_between_requests(command, *self._leaving):
                    return False  # every pool understands a lost connection, but not every error
                else:
                    if self.connections.phase is Phase.STOPPED or (
                        self.connections.phase is Phase.DRAINING and not self._lifetime.in_transaction
                    ):
                        raise ProxyStopping
                    self._activity.begin(command)
                    alone = await self._pipeline.run(command) if self._client.buffered_bytes else command
                    if alone is not None:
                        await self._commands.run(alone)
                    self.context.meter.end(time.monotonic())
                    if self.connections.phase is Phase.RELEASED:
                        return False
                await self.context.user_variable_reads.after_command()
            except ProxyError as error:
                if isinstance(error, ConnectionKilled) and self.connections.phase is Phase.KILLED:
                    return False  # killed by another session, which MariaDB does without an error packet
                self._statistics.transactions_lost += isinstance(error, TransactionLost)
                self._statistics.outcomes_unknown += isinstance(error, OutcomeUnknown)
                is_interrupted = isinstance(error, QueryInterrupted | CutInTwo)
                is_stopped = is_interrupted and self.connections.phase is Phase.STOPPED
                told = InterruptedByStop() if is_stopped else error
                await self.context.on_error(told)
                if self._facts.is_own:
                    self.own_errors[told.errno] = told
                await self._send_error(told.errno, told.sqlstate, str(told))
                if error.fatal:
                    return False
            except ServerError as error:
                await self.context.on_error(error)
                await self._send_error(error.errno, error.sqlstate, error.message)
            self._activity.end()
            self._lifetime.after_command()
            self._held_connections.watch(self)
            if self._process_lists.missing:
                await self._process_lists.warn()

    def note_new_settings(self) -> None:
        """Have the session take the proxy's new settings before its next command outside a transaction."""
        if self.connections.phase is Phase.OPEN:
            self.connections.phase = Phase.OUTDATED

    def end_if_stalled(self, now: float, *, is_busy: bool) -> None:
        """Disconnect a client that has stalled in the middle of a command, which ends the session."""
        stalls = self._stalls
        if stalls.has_stopped_reading(now) or (
            is_busy and not self._commands.sends_log and stalls.has_stopped_sending(now)
        ):
            self._departure.stream.break_off()

    def leave(self, request_seconds: float) -> None:
        """End the session outside a transaction. Call this repeatedly until the session has ended.

        It ends at a pool's check, or once it has been idle for `request_seconds`. That long after the first
        call, any other command gets an error that says that it was not run.
        """
        now, connections = time.monotonic(), self.connections
        since, _ = self._leaving = self._leaving or (now, request_seconds)
        if connections.phase in (Phase.OPEN, Phase.OUTDATED, Phase.FINISHING):
            connections.phase = Phase.FINISHING if now < since + request_seconds else Phase.DRAINING
        if connections.phase is Phase.DRAINING and self._commands.follows_log:
            self.interruption.scope.cancel()
        if not self._lifetime.in_transaction:
            self._lifetime.end_if_quiet(request_seconds)

    async def stop(self) -> None:
        """Interrupt the session's statement, and end the session once its client has had the response.

        A closed connection would leave the statement running, and some clients would send it again. A
        statement that a KILL would harm goes on. If it has not ended after `INTERRUPT_SECONDS`, the client is
        told that its outcome is unknown.
        """
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.interruption.keep_interrupting)
            with trio.move_on_after(INTERRUPT_SECONDS) as timeout:
                while not (self.interruption.ended.is_set() or self._commands.sends_log):
                    if self.connections.phase not in (Phase.KILLED, Phase.RELEASED):
                        self.connections.phase = Phase.STOPPED
                    self._lifetime.end_if_quiet(MIN_REQUEST_SECONDS)
                    await trio.sleep(POLL_SECONDS)
            nursery.cancel_scope.cancel()
        self._is_given_up = timeout.cancelled_caught and self._activity.is_busy
        self.interruption.scope.cancel()

    def _is_between_requests(self, command: bytes, since: float, request_seconds: float) -> bool:
        now = time.monotonic()
        return not self._lifetime.in_transaction and is_pool_check(
            command, age=(now - self._began) / request_seconds, elapsed=(now - since) / request_seconds
        )

    @property
    def user(self) -> str:
        """Return the user name with which the client has logged in."""
        return self.connections.user_name

    def is_meant(self, call: KillCall) -> bool:
        """Return whether a KILL targets this session."""
        if call.user is not None:
            return self.user == call.user and self.id != call.except_session
        if call.id is not None:
            return self.id == call.id
        return call.leader_id is not None and self._leader_id == call.leader_id

    @property
    def _leader_id(self) -> int | None:
        writer = self.connections.writer
        current = (
            writer is not None and writer.term == self._backends.views.current.term and not writer.closed
        )
        return writer.connection_id if writer is not None and current else None

    @property
    def in_local_transaction(self) -> bool:
        """Return whether the session has a transaction open on the local MariaDB."""
        return self._facts.transaction.state.on_replica

    @property
    def locks_tables(self) -> bool:
        """Return whether the session holds table locks on the leader, or runs a statement that takes some."""
        running = self.context.exchange.statement.effects if self._activity.is_busy else Effect.NONE
        return bool((self._facts.effects | running) & Effect.TABLE_LOCKS) and self._leader_id is not None

    @property
    def has_write_locks(self) -> bool:
        """Return whether the session may have tables locked for writing on the present leader."""
        return self._facts.has_write_locks and self._leader_id is not None

    @property
    def has_deferred_locks(self) -> bool:
        """Return whether the session's transaction has read tables that it has not locked on the leader."""
        state = self._facts.transaction.state
        return (
            isinstance(state, Split) and bool(state.local.deferred) and not self.interruption.ended.is_set()
        )

    async def take_deferred_locks(self) -> bool:
        """Take those locks from outside the session's task; return False if its connection is in use."""
        state, keepalive = self._facts.transaction.state, self.context.keepalive
        assert isinstance(state, Split)
        writer = state.local.writer
        if not keepalive.can_lend(writer) or (self._relayed and not self._relayed.give_up(writer)):
            return False
        with keepalive.lent(writer):
            await take_steps(take_deferred_locks(state.local, self._backends))
        return True

    @property
    def held_connections(self) -> int:
        """Return how many backend connections the session holds, or 0 if it cannot release them."""
        if self._relayed is None:
            return 0
        return len(self.connections.held)

    @property
    def idle_since(self) -> float | None:
        """Return when the session became idle, by the monotonic clock, or None if it is busy."""
        return None if self._activity.is_busy else self._activity.since

    def release_connections(self) -> None:
        """Wake the session's task to release its backend connections, if they hold no state."""
        self._is_to_release = True
        self.wake_if_idle()

    def save_state(self) -> bool:
        """Have the session ask a leader that steps down for its state; return whether it has yet to."""
        checks = self.context.state_checks
        if self._activity.is_busy or not checks.may_save:
            return checks.is_saving or checks.may_save_soon
        self.wake_if_idle()
        return not ((self._relayed and self._relayed.is_sending) or self.interruption.ended.is_set())

    @property
    def awaits_replay(self) -> bool:
        """Return whether the session's transaction is about to be replayed, or is being replayed."""
        return self._replay.is_due and not self.interruption.ended.is_set()

    def wake_if_idle(self) -> None:
        """Wake the task of an idle session, which replays its transaction or releases its connections."""
        if self._relayed is not None:
            self._relayed.call_idle_task()
        elif self._idle is not None:
            self._idle.cancel()

    def described(self) -> dict[str, str]:
        """Describe the session for the process list and for SHOW WOLFSCALE SESSIONS."""
        leader_id, view = self._leader_id, self._backends.views.current
        activity = self._activity.columns(view, self.connections.chosen)
        row = {
            "Id": str(self.id),
            "User": self.user,
            "Host": client_address(self.connections.credentials.proxy_header),
            "Db": self._journal.schema.decode("utf-8", "replace"),
            **activity,
            "Connected_seconds": str(int(time.monotonic() - self._began)),
            "Leader_id": "" if leader_id is None else str(leader_id),
            "Pinned_because": why_reads_stay(self._facts, self.context.consistency),
            "Held_on_leader": self._journal.lost_with_leader(),
            REPLAYABLE: "yes" if self._activity.is_replayable(self.context) else "",
        }
        if view.elsewhere:
            row["Node"] = STANDALONE
        if (reader := self.connections.reader) is not None:
            row |= {"Server": view.node, "Reader_id": str(reader.connection_id)}
        if (chosen := self.connections.chosen) is not None:
            row |= {"Chosen_node": chosen.name, "Chosen_id": str(chosen.connection.connection_id)}
        return row

    async def _next_command(self) -> bytes | Upload:
        """Let the relay run until a command needs the task, and return that command or its `Upload`.

        Raises:
            ConnectionLost: the client is gone.
            PartlySent: a response could not be completed.
            ProxyError, ServerError: a command that the relay had begun has failed with this error.
        """
        client, relayed, while_away = self._client, self._relayed, self.context.keepalive.while_away
        waits, is_new = self.connections.waits, True
        while relayed is not None and not client.inside_payload:
            if waits.is_interrupted:
                await self.interruption.forget()
            arrival = await while_away(relayed.relay_until_needed())
            is_new = not relayed.has_begun
            if arrival is Arrival.COMMAND:
                break
            if arrival is Arrival.RESPONSE or arrival is Arrival.UNKNOWN:
                command = relayed.take_resumed() if arrival is Arrival.RESPONSE else await client.read()
                if not await self._finish_relayed(arrival):
                    return command
                self.context.meter.end(time.monotonic())
                del command  # an idle session must not hold it
                await self.context.user_variable_reads.after_command()
            elif arrival is Arrival.IDLE and self._replay.is_due:
                await self.interruption.forget()
                await self._replay.catch_up()
                self._held_connections.watch(self)
            elif arrival is Arrival.IDLE:
                await self._on_idle()
            elif arrival is Arrival.GONE:
                raise ConnectionLost("the client is gone")
            else:
                raise PartlySent
        while relayed is None and not await while_away(self._until_command()):
            if self._replay.is_due:
                await self.interruption.forget()
                await self._replay.catch_up()
            else:
                await self._on_idle()
        is_long = await while_away(client.next_length()) > HEAD_BYTES
        payload = await Upload.begin(client) if is_long else await client.read() or _EMPTY
        if waits.is_interrupted and (is_new or is_long):
            await self.interruption.forget()
        return payload

    async def _until_command(self) -> bool:
        """Wait until the client begins a command; return False if `wake_if_idle` comes first."""
        with trio.CancelScope() as self._idle:
            await self._client.next_length()
        return not self._idle.cancelled_caught

    async def _on_idle(self) -> None:
        """Do what the task of an idle session was woken for."""
        releases, self._is_to_release = self._is_to_release, False
        await self.context.state_checks.save_if_ending()
        if releases:
            await self._release.release()

    async def _finish_relayed(self, arrival: Arrival) -> bool:
        """Respond to a command that the relay has sent; return False if it must run again from its start."""
        try:
            if arrival is Arrival.UNKNOWN:
                return await self._fast_path.report_lost()
            return await self._fast_path.resume()
        except (TransactionLost, OutcomeUnknown) as error:
            await self._replay.recover(self._fast_path.exchange.statement, error)
            return False

    async def _send_error(self, errno: int, sqlstate: str, message: str) -> None:
        """Send an error that no server's response holds. Each goes through here, and so is recorded."""
        self._record_error(errno, sqlstate)
        self.context.meter.end(time.monotonic(), errno)
        error = build_error(errno, sqlstate, message)
        await self._client.write(error)
        failed, self._pipeline.failed = self._pipeline.failed, []
        for member in failed:
            self._activity.begin(member.payload)
            self.context.meter.begin(member.statement.digest, self._journal.schema, time.monotonic())
            self._record_error(errno, sqlstate)
            self.context.meter.end(time.monotonic(), errno)
            await self._client.write(error, sequence=1)

    def _record_error(self, errno: int, sqlstate: str) -> None:
        payload, digest, settings = self._activity.payload, self.context.meter.digest, self.context.settings
        code = self._activity.current_command()[0]
        if payload and code == Command.CHANGE_USER:
            self._commands.record_refused_change(payload, errno)
            return
        if digest is None and payload and code in (Command.QUERY, Command.STMT_PREPARE):
            digests = self._classifier.digests(settings.mode, prepared=code == Command.STMT_PREPARE)
            digest = digests.describe(payload[1:], settings.character_set)
        digest = digest and digest.shown(self._facts.character_set_client)
        header = self.connections.credentials.proxy_header
        audit_trail.command_failed(
            self.user, header, errno, sqlstate, command=_NAMES.get(code, f"0x{code:02x}"), digest=digest
        )

    async def _try_error(self, errno: int, sqlstate: str, message: str) -> None:
        with contextlib.suppress(ConnectionLost):
            await self._send_error(errno, sqlstate, message)
