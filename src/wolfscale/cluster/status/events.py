"""A node keeps its most recent notable events, which it selects from its own log messages."""

import logging
import threading
from collections import deque
from collections.abc import Iterable

from wolfscale.api.dashboard_models import Event
from wolfscale.common.logs import LoggedEvent

KEPT_EVENTS = 200
REPEATS_WITHIN = 8
"""A new event replaces an identical event among this many most recent events."""

KINDS: dict[tuple[str, str], str] = {
    ("node.elections", "standing for election"): "election",
    ("node.elections", "no leader"): "leader",
    ("node.elections", "leader elected"): "leader",
    ("node.links", "connected to a peer"): "member",
    ("node.node", "lost a peer"): "member",
    ("node.admission", "a new member replaces an unreachable member of the same name"): "member",
    ("node.driver", "the log cannot be written"): "disk",
    ("replication.lifecycle", "MariaDB is primary"): "promotion",
    ("replication.lifecycle", "MariaDB is no longer primary: it has stepped down as planned"): "demotion",
    ("replication.lifecycle", "MariaDB is no longer primary: the node has killed it"): "demotion",
    ("replication.lifecycle", "MariaDB recovered"): "recovery",
    (
        "replication.lifecycle",
        "this member starts a forced recovery, because no member's data is known to be good",
    ): "recovery",
    ("replication.cloning", "this MariaDB's data is in doubt"): "recovery",
    ("replication.repair", "repaired"): "recovery",
    ("replication.cloning", "cloning"): "clone",
    ("replication.cloning", "the connection to the donor broke"): "clone",
    ("replication.cloning", "cloned"): "clone",
    ("replication.cloning", "this MariaDB's data must be cloned"): "clone",
    ("replication.lifecycle", "handing over to a member that can take writes sooner"): "leader",
    ("replication.lifecycle", "the leadership transfer failed, so this member remains the leader"): "leader",
    ("replication.served_groups", "replication waits for the disk"): "disk",
    ("replication.managed", "MariaDB started"): "database",
    ("replication.managed", "MariaDB stopped"): "database",
    ("replication.external", "external MariaDB started"): "database",
    ("app.member", "a clone for a peer failed"): "clone",
    (
        "app.programs",
        "a stored program has a statement that is unsafe in a cluster: change or drop the program",
    ): "program",
    ("app.programs", "a stored program that had an unsafe statement has been changed or dropped"): "program",
    ("app.member", "started"): "process",
    ("app.member", "gave a clone to a peer"): "clone",
    ("app.member", "stopping"): "process",
    ("app.slow_member", "this member is no longer slow"): "process",
    ("app.backups", "this member is now the backup uploader"): "process",
    ("app.retention", "shortened the log"): "disk",
    ("app.retention", "the log could not be shortened"): "disk",
}
"""These log messages, keyed by logger and text, are kept at any level as events of the given kind."""

_KINDS_BY_PACKAGE = {"replication": "database", "wal": "disk"}
_COUNT = "repeated"
"""This field of an event counts how often the event was repeated."""
_VARYING = frozenset({"seconds", "pid", "boot", "times", _COUNT})


class EventLog:
    """The event log keeps a node's most recent events; any thread may add and read them."""

    def __init__(self, kept: int = KEPT_EVENTS) -> None:
        self._lock = threading.Lock()
        self._events: deque[Event] = deque(maxlen=kept)

    def receive(self, logged: LoggedEvent) -> None:
        """Keep a log message as an event if it is listed in `KINDS`, or is a warning or worse."""
        name = logged.logger.removeprefix("wolfscale.")
        kind = KINDS.get((name, logged.template))
        if kind is None and logged.level >= logging.WARNING:
            kind = _KINDS_BY_PACKAGE.get(name.partition(".")[0], "process")
        if kind is not None:
            self.add(Event(time=logged.time, kind=kind, text=logged.text, fields=dict(logged.fields)))

    def add(self, event: Event) -> None:
        """Store an event; if it repeats a recent event, replace that event and count the repetition."""
        with self._lock:
            recent = list(self._events)[-REPEATS_WITHIN:]
            same = next((earlier for earlier in reversed(recent) if _same(earlier, event)), None)
            if same is not None:
                count = int(same.fields.get(_COUNT, "1")) + 1
                event = event.model_copy(update={"fields": {**event.fields, _COUNT: str(count)}})
                self._events.remove(same)
            self._events.append(event)

    def newest_first(self) -> tuple[Event, ...]:
        """Return all stored events, newest first."""
        with self._lock:
            return tuple(reversed(self._events))


def _same(one: Event, other: Event) -> bool:
    return (one.kind, one.text) == (other.kind, other.text) and (
        _constant(one.fields.items()) == _constant(other.fields.items())
    )


def _constant(fields: Iterable[tuple[str, str]]) -> dict[str, str]:
    return {name: value for name, value in fields if name not in _VARYING}
