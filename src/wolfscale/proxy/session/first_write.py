"""A young session's connection to another node's leader: a spare one, on which the engine logs in.

Where the session before it has written, this one is expected to, after the same SETs. Then the leader is
asked as soon as the client connects, and the write does not wait for a journey.
"""

from collections.abc import Callable

from wolfscale.proxy.backend.log_in import change_of_user
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.login.regulars import Regular
from wolfscale.proxy.relay.spare_log_in import SpareLogIn
from wolfscale.proxy.session.assembly import Worker
from wolfscale.proxy.session.unwanted_log_ins import UnwantedLogIns


class FirstWrite:
    """Gets one session that connection."""

    __slots__ = ("_has_come", "_log_in", "_regular", "_runner", "_settings", "_unwanted", "_worker")

    def __init__(self, runner: Runner, regular: Regular, worker: Worker, unwanted: UnwantedLogIns) -> None:
        self._unwanted = unwanted
        self._runner = runner
        self._regular = regular
        self._worker = worker
        self._has_come = False
        self._settings = regular.before_write
        """What the log-in has told the leader."""
        self._log_in = None if self._settings is None else self._begin(self._settings)

    def open(self, ended: Callable[[], None]) -> bool:
        """The write has come; false: a task has to open a connection for it.

        Args:
            ended: called when the session has its connection, or will get none; perhaps at once.
        """
        journal = self._runner.journal
        if self._has_come or journal.pending_in_utf8(0, leader=True):
            return False
        settings = self._regular.before_write = journal.pending(0, leader=True)
        if self._log_in is None or settings != self._settings:
            self._put_back()
            self._log_in = self._begin(settings)
        self._has_come = True
        if self._log_in is None:
            return False

        def on_answered() -> None:
            self.close()
            ended()

        self._log_in.wait(on_answered)
        return True

    def close(self) -> None:
        """Wait no longer: the connection is the session's if it is ready and needed, else for others."""
        log_in, runner = self._log_in, self._runner
        if not self._has_come:
            self._regular.before_write = None
        elif log_in is not None and log_in.has_ended() and log_in.ok:
            self._log_in = None
            log_in.connection.applied_settings = runner.journal.last_number
            runner.connections.writer = log_in.connection
            self._worker.statistics.leader_connections += 1
        self._put_back()

    def _begin(self, settings: list[bytes]) -> SpareLogIn | None:
        runner, worker = self._runner, self._worker
        view, credentials = runner.views.current, runner.connections.credentials
        if view.is_leader or view.ending or not view.writable:
            return None
        spare = worker.spare_connections.take(credentials, view.term, same_user=True)
        if spare is None:
            return None
        log_in = SpareLogIn(worker.engine, spare)
        log_in.send(credentials, change_of_user(credentials), settings)
        return log_in

    def _put_back(self) -> None:
        log_in, self._log_in = self._log_in, None
        if log_in is not None:
            self._unwanted.add(log_in)
