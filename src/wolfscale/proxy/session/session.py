"""One client's session: its commands, one after the other, each answered before the next is read."""

import contextlib
import time

import trio

from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.proxy_protocol import client_address
from wolfscale.mysql.results import build_error
from wolfscale.net.streams import NonblockingStream
from wolfscale.proxy.backend.response import ClientGone, PartlySent
from wolfscale.proxy.backend.upload import HEAD_BYTES, Upload
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.kill_calls import KillCall
from wolfscale.proxy.errors import ConnectionKilled, ProxyError, ProxyStopping
from wolfscale.proxy.execution.connections import Phase
from wolfscale.proxy.execution.release import ConnectionRelease
from wolfscale.proxy.login.compression import CompressedStream
from wolfscale.proxy.login.login import LoggedIn
from wolfscale.proxy.relay.relay import Arrival
from wolfscale.proxy.session.admin.proxy_responses import SESSION_COLUMNS
from wolfscale.proxy.session.assembly import Worker, assemble
from wolfscale.proxy.session.client import Client
from wolfscale.proxy.session.idle import Lifetime

LEAVE_SECONDS = 0.5
"""A client that has asked for nothing for so long is not about to do so."""
_EMPTY = bytes((Command.SLEEP,))
"""What MariaDB takes a packet without a byte for: an unknown command, and the session goes on."""


class Session:
    """A logged-in client."""

    def __init__(self, client: Client, logged_in: LoggedIn, backends: Backends, worker: Worker) -> None:
        """Begin a session.

        Args:
            client: logged in.
            logged_in: what its login has left.
            backends: where the servers are.
            worker: what it has in common with the others.
        """
        self.id = client.id
        self._began = time.monotonic()
        self._client = client.packets
        self._backends = backends
        parts = assemble(client.packets, client.id, logged_in, backends, worker)
        self._runner = parts.runner
        self._journal = parts.runner.journal
        self._facts = parts.runner.facts
        self.connections = parts.runner.connections
        self._fast_path = parts.fast_path
        self._process_lists = parts.process_lists
        self._commands = parts.commands
        self.interruption = parts.interruption
        self._activity = parts.activity
        self._release = ConnectionRelease(parts.runner, parts.prepared, worker.sequences)
        self._held_connections = worker.held_connections
        self._relayed = parts.relayed
        self._lifetime = Lifetime(
            runner=self._runner,
            activity=self._activity,
            idle_sessions=worker.idle_sessions,
            is_sending=lambda: self._relayed is not None and self._relayed.is_sending,
            end=self._end_idle,
        )
        client.packets.max_payload_bytes = HEAD_BYTES

    async def run(self) -> None:
        """Serve the client until it leaves. Never raises for what the client or a server does."""
        self._lifetime.begin()
        self._held_connections.watch(self)
        has_left = False
        try:
            with self.interruption.scope:
                has_left = await self._serve()
        except RemoteProtocolError as error:
            with trio.move_on_after(1):
                await self._try_error(error.errno, error.sqlstate, str(error))
        except (ConnectionLost, ClientGone, PartlySent):
            pass
        finally:
            self._lifetime.close()
            self._held_connections.forget(self)
            self.interruption.ended.set()
            await self.connections.aclose(spare=has_left)

    async def _serve(self) -> bool:
        """Serve until the session ends; whether its client has said good-bye."""
        while True:
            try:
                command = await self._next_command()
                if isinstance(command, Upload):
                    self._activity.begin(command.head)
                    try:
                        await self._commands.run_long(command)
                        # A leader that gives up its role lets the whole of it end, this look included.
                        await self._runner.user_variable_reads.after_command()
                    finally:
                        self.connections.passing_on = False
                elif command[:1] == b"\x01":
                    return True
                else:
                    if self.connections.phase is Phase.DRAINING and not self._lifetime.in_transaction:
                        raise ProxyStopping
                    self._activity.begin(command)
                    await self._commands.run(command)
                    if self.connections.phase is Phase.RELEASED:
                        return False
                await self._runner.user_variable_reads.after_command()
            except ProxyError as error:
                if isinstance(error, ConnectionKilled) and self.connections.phase is Phase.KILLED:
                    return False  # by another session: MariaDB ends it without a word then
                if error.errno == Errno.LOCK_DEADLOCK:
                    # Drivers send no ROLLBACK after it, and the BEGIN of their retry would commit.
                    await self.connections.roll_back()
                await self._answer_error(error.errno, error.sqlstate, str(error))
                if error.fatal:
                    return False
            except ServerError as error:
                await self._answer_error(error.errno, error.sqlstate, error.message)
            self._activity.end()
            self._lifetime.after_command()
            self._held_connections.watch(self)
            if self._process_lists.missing:
                await self._process_lists.warn()

    def leave(self) -> None:
        """Take no more commands outside of a transaction; call it now and then until the session has ended.

        The next command is answered with an error that says that it was not run. A client that asks for
        nothing is not waited for.
        """
        if self.connections.phase is Phase.OPEN:
            self.connections.phase = Phase.DRAINING
        self._lifetime.end_if_quiet(LEAVE_SECONDS)

    def _end_idle(self) -> None:
        """End the session without a word, as MariaDB does after `wait_timeout`: by a reset.

        So the client's next command cannot be sent (2006); it does not wait for an answer to it (2013).
        """
        stream = self._client.stream
        stream = stream.inner if isinstance(stream, CompressedStream) else stream
        if isinstance(stream, NonblockingStream):
            stream.reset_on_close()
        self.interruption.scope.cancel()

    @property
    def user(self) -> str:
        """The name that the client has logged in by."""
        return self.connections.credentials.response.user_name

    def is_meant(self, call: KillCall) -> bool:
        """Whether a KILL means this session."""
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
        """Whether a read-only transaction is open on the MariaDB beside the node."""
        return self._facts.local_transaction

    @property
    def held_connections(self) -> int:
        """How many connections to MariaDB it has; 0 also where it cannot be asked to give them back."""
        if self._relayed is None:
            return 0
        connections = self.connections
        return (connections.reader is not None) + (connections.writer is not None)

    @property
    def idle_since(self) -> float | None:
        """Since when nothing is under way, by the monotonic clock; None: something is."""
        return None if self._activity.is_busy else self._activity.since

    def release_connections(self) -> None:
        """Have the session's task give them back, if nothing lives on them."""
        if self._relayed is not None:
            self._relayed.call_idle_task()

    def described(self) -> dict[str, str]:
        """A row of SHOW WOLFSCALE SESSIONS, and by which connection another server knows the session."""
        leader_id = self._leader_id
        activity = self._activity.columns(self._backends.views.current)
        row = {
            "Id": str(self.id),
            "User": self.user,
            "Host": client_address(self.connections.credentials.proxy_header),
            "Db": self._journal.schema.decode("utf-8", "replace"),
            **activity,
            "Connected_seconds": str(int(time.monotonic() - self._began)),
            "Leader_id": "" if leader_id is None else str(leader_id),
        }
        reader = self.connections.reader
        known = {name: row[name] for name in SESSION_COLUMNS}
        if reader is not None:
            known |= {"Server": self._backends.views.current.node, "Reader_id": str(reader.connection_id)}
        return known

    async def _next_command(self) -> bytes | Upload:
        """The next command that is this task's, or the beginning of a long one; the engine has those before.

        Raises:
            ConnectionLost: the client is gone.
            PartlySent: a response could not be completed.
            ProxyError: the answer to a command that the engine had begun.
            ServerError: likewise.
        """
        client, relayed, while_away = self._client, self._relayed, self._runner.keepalive.while_away
        while relayed is not None and not client.inside_payload:
            arrival = await while_away(relayed.relay_until_needed())
            if arrival is Arrival.COMMAND:
                break
            if arrival is Arrival.RESPONSE:
                await self._fast_path.resume()
            elif arrival is Arrival.UNKNOWN:
                command = await client.read()
                if not await self._fast_path.report_lost():
                    return command
            elif arrival is Arrival.IDLE:
                if not await self._release.release(self._activity.since):
                    self._held_connections.ask_again(self)
            elif arrival is Arrival.GONE:
                raise ConnectionLost("the client is gone")
            else:
                raise PartlySent
        if await while_away(client.next_length()) > HEAD_BYTES:
            return await Upload.begin(client)
        return await client.read() or _EMPTY

    async def _answer_error(self, errno: int, sqlstate: str, message: str) -> None:
        await self._client.write(build_error(errno, sqlstate, message))

    async def _try_error(self, errno: int, sqlstate: str, message: str) -> None:
        with contextlib.suppress(ConnectionLost):
            await self._answer_error(errno, sqlstate, message)
