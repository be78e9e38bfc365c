"""Newcomers: clients that the engine logs in and serves, so that a short session needs no task at all.

One gets its task as soon as the engine cannot go on, when somebody asks about sessions, and after a moment in
any case. So nothing that bounds, lists or ends sessions has to know newcomers.
"""

from typing import Protocol

from wolfscale.beat import sleep_a_beat
from wolfscale.mysql.handshake import Greeting
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.session.assembly import RelayedParts, Worker, relayed_parts
from wolfscale.proxy.session.client import Client
from wolfscale.proxy.session.expected_log_in import ExpectedLogIn
from wolfscale.proxy.session.first_write import FirstWrite
from wolfscale.proxy.session.unwanted_log_ins import UnwantedLogIns
from wolfscale.proxy.session.young_session import YoungSession

YOUNG_SECONDS = 0.25
"""A client has no task for so long, and for twice as long at most."""


class Host(Protocol):
    """Who has let the clients in, and has their tasks."""

    def on_logged_in(self, client: Client) -> None:
        """The engine has logged it in."""

    def on_left(self, client: Client) -> None:
        """Its session has ended in the engine."""

    def start_log_in(self, client: Client, greeting: Greeting | None = None) -> None:
        """Have a task log it in, which was sent this greeting."""

    def start_session(self, client: Client, parts: RelayedParts) -> None:
        """Have a task go on with its session."""


class Newcomers:
    """Those of one worker."""

    def __init__(self, backends: Backends, worker: Worker, host: Host) -> None:
        self._backends = backends
        self._worker = worker
        self._host = host
        self._runs = False
        self._unwanted = UnwantedLogIns(worker.spare_connections)
        self._sessions: dict[Client, YoungSession] = {}
        self._log_ins: dict[Client, ExpectedLogIn] = {}
        """Of those among them whose clients are not let in yet."""

    def welcome(self, client: Client) -> bool:
        """Begin a client's log-in; false: it is not expected, and has been sent nothing."""
        worker, views = self._worker, self._backends.views
        regular = worker.regulars.expected(client.address)
        if regular is None or not self._runs or not views.current.database_ready:
            return False
        if views.progress.applied_sequence < views.missed_at_log_in:
            return False
        spare = worker.spare_connections.take_local(client.proxy_header, views.current, regular.credentials)
        if spare is None:
            return False
        log_in = ExpectedLogIn(client, regular, spare, worker.engine, views, self._let_in)
        # Client and server are busy now, and later they would wait for this.
        parts = relayed_parts(client.packets, log_in.expected(), self._backends, worker)
        first_write = FirstWrite(parts.runner, regular, worker, self._unwanted)
        self._sessions[client] = YoungSession(client, parts, first_write, self)
        self._log_ins[client] = log_in
        return True

    def _let_in(self, client: Client) -> None:
        if self._log_ins[client].let_in():
            del self._log_ins[client]
            self._host.on_logged_in(client)
            self._sessions[client].begin()
        else:
            self.hand_over(client)

    def on_ended(self, client: Client) -> None:
        """A client has said good-bye, and its connections are left to others."""
        self._sessions.pop(client).close()
        self._host.on_left(client)

    def hand_over(self, client: Client) -> None:
        """Give a client its task."""
        session, log_in = self._sessions.pop(client), self._log_ins.pop(client, None)
        session.close()
        if log_in is None:
            self._host.start_session(client, session.parts)
        else:
            self._worker.spare_connections.put_back(log_in.give_up())
            self._host.start_log_in(client, log_in.greeting)

    def hand_over_sessions(self) -> None:
        """Give each one that is logged in its task now."""
        for client in self._sessions.keys() - self._log_ins.keys():
            self.hand_over(client)

    async def run(self) -> None:
        """Have some until cancelled; then their tasks end them."""
        self._runs = True
        unwanted = self._unwanted
        try:
            while True:
                clients, log_ins = set(self._sessions), set(unwanted.under_way)
                await sleep_a_beat(YOUNG_SECONDS)
                for client in clients & self._sessions.keys():
                    self.hand_over(client)
                for log_in in log_ins & unwanted.under_way:
                    unwanted.end(log_in)
                self._worker.regulars.forget_old()
        finally:
            self._runs = False
            for client in list(self._sessions):
                self.hand_over(client)
            for log_in in list(unwanted.under_way):
                unwanted.end(log_in)
