"""The applier's next action follows from what is wanted and what is known, without a clock or a socket.

A request to stop outlasts its caller: the threads are stopped and started even if it was withdrawn at once.
The binlog server relies on that, since it may be waiting for the connection to end; see `Gate`.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from enum import Enum, auto

from wolfscale.replication.mariadb.replica.replica_threads import Source


class Action(Enum):
    """The applier takes one of these actions at a time; each may be repeated."""

    STOP_ALL = auto()
    """Everything that applies the log ends, so that the node may change the position, tables or role."""
    STOP = auto()
    """The default connection stops, only to start again."""
    DETACH = auto()
    ATTACH = auto()
    SERIAL = auto()
    PARALLEL = auto()
    STRICT = auto()
    LENIENT = auto()
    LIMITS_FOR_ROWS = auto()
    LIMITS_FOR_ANALYZE = auto()
    RESTART_SQL_THREAD = auto()
    """A running SQL thread takes its new limits or time zone, while the I/O thread stays connected."""
    START = auto()


_SETTINGS = {
    Action.SERIAL: "mode",
    Action.PARALLEL: "mode",
    Action.STRICT: "errors",
    Action.LENIENT: "errors",
    Action.LIMITS_FOR_ROWS: "limits",
    Action.LIMITS_FOR_ANALYZE: "limits",
}
"""Each of these actions gives a value to one setting of the server."""


class ApplierState:
    """The state holds what is wanted of the replica threads, and what is known of them.

    Attributes:
        source: where the server is to replicate from; None if it is to be detached.
        current: the action that has begun and not ended.
    """

    def __init__(self) -> None:
        self._stops = self._leniencies = 0
        self.forget()

    def forget(self) -> None:
        """Note that the server has ended; the next one boots detached, serial and strict."""
        self.source: Source | None = None
        self.current: Action | None = None
        self._mode, self._limits = Action.SERIAL, Action.LIMITS_FOR_ROWS
        self._due: set[Action] = set()
        self._known = {"mode": Action.SERIAL, "errors": Action.STRICT}
        """A setting is missing here while its value is not known."""

    # What is wanted

    def attach(self, source: Source | None) -> None:
        """Have the server replicate serially from a source, at its own position; None detaches it."""
        self.source, self._mode, self._limits = source, Action.SERIAL, Action.LIMITS_FOR_ROWS
        self._due |= {Action.STOP_ALL, Action.DETACH if source is None else Action.ATTACH}

    def start(self) -> None:
        """Have threads started that an error, a backup or an administrator has stopped."""
        self._due.add(Action.START)

    def restart(self, *, parallel: bool = False) -> None:
        """Have the default connection stopped, and started with or without worker threads."""
        self._mode = Action.PARALLEL if parallel else Action.SERIAL
        self._due.add(Action.STOP)

    def set_limits(self, *, analyzes: bool) -> None:
        """Have the SQL thread run with the limits for ANALYZE TABLE, or with the usual ones."""
        self._limits = _limits(analyzes)
        self.renew_sessions()

    def renew_sessions(self) -> None:
        """Have the threads that apply begin new sessions, which take the server's global variables."""
        self._due.add(Action.STOP if self.may_be_parallel else Action.RESTART_SQL_THREAD)

    @contextmanager
    def stopped(self) -> Iterator[None]:
        """Want the threads stopped inside the context; they start again serially."""
        self._mode = Action.SERIAL
        self._due.add(Action.STOP_ALL)
        self._stops += 1
        try:
            yield
        finally:
            self._stops -= 1

    @contextmanager
    def lenient(self) -> Iterator[None]:
        """Want the idempotent mode inside the context."""
        self._leniencies += 1
        try:
            yield
        finally:
            self._leniencies -= 1

    # What holds

    @property
    def is_reached(self) -> bool:
        """Return whether everything that is wanted holds."""
        return self.current is None and self.next() is None

    @property
    def is_steady(self) -> bool:
        """Return whether everything that is wanted holds, and nobody wants the threads stopped."""
        return self.is_reached and not self._stops

    @property
    def allows_others(self) -> bool:
        """Return whether another connection may replicate; a restart of the default one does not end that."""
        is_changing = {Action.STOP_ALL, Action.ATTACH} & {*self._due, self.current}
        return self.source is not None and not (self._stops or is_changing)

    @property
    def may_have_workers(self) -> bool:
        """Return whether the server may be set to apply with worker threads."""
        return not self._holds(Action.SERIAL)

    @property
    def may_be_parallel(self) -> bool:
        """Return whether worker threads may get groups; from the request on, until they have ended."""
        return self._mode is Action.PARALLEL or self.may_have_workers

    @property
    def is_too_lenient(self) -> bool:
        """Return whether the server may be in idempotent mode although nobody wants that."""
        return not (self._leniencies or self._holds(Action.STRICT))

    def has_limits(self, *, analyzes: bool) -> bool:
        """Return whether the SQL thread has these limits, and keeps them."""
        return self._holds(_limits(analyzes)) and self.is_reached

    # What is to be done

    def next(self) -> Action | None:
        """Return the action that is due first, if any."""
        if self.is_too_lenient:
            return Action.STRICT
        order = [Action.STOP_ALL, Action.STOP, self._mode, Action.DETACH]
        if self.source is not None:
            order += [Action.ATTACH, self._limits, Action.LENIENT if self._leniencies else Action.STRICT]
            if not self._stops:
                order += [Action.RESTART_SQL_THREAD, Action.START]
        return next(filter(self._is_due, order), None)

    def begin(self, action: Action) -> None:
        """Note that an action is sent to the server; a request from now on needs another one."""
        self.current = action
        self._due.discard(action)
        if action in _SETTINGS:
            self._known.pop(_SETTINGS[action], None)
        elif action in {Action.STOP_ALL, Action.STOP}:
            self._due -= {Action.STOP, Action.RESTART_SQL_THREAD}
            self._due.add(Action.START)

    def end(self, *, succeeded: bool) -> None:
        """Note the end of the current action; one that has failed may or may not have taken effect."""
        action, self.current = self.current, None
        if action is None:  # it was meant for a server that has ended
            return
        if action in _SETTINGS:
            if succeeded:
                self._known[_SETTINGS[action]] = action
        elif not succeeded:
            self._due |= {action, Action.START}

    def _holds(self, action: Action) -> bool:
        return self._known.get(_SETTINGS[action]) is action

    def _is_due(self, action: Action) -> bool:
        return not self._holds(action) if action in _SETTINGS else action in self._due


def _limits(analyzes: bool) -> Action:
    return Action.LIMITS_FOR_ANALYZE if analyzes else Action.LIMITS_FOR_ROWS
