"""During one term, the primary runs the cluster's scheduled events and keeps their record up to date."""

import contextlib
import time
from collections.abc import Callable

import trio

from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.capture.capture import Capture
from wolfscale.replication.lifecycle.context import DatabaseContext
from wolfscale.replication.log.event_history import EventHistory
from wolfscale.replication.log.positions import newest_group
from wolfscale.replication.mariadb.event_record import EventRecord
from wolfscale.replication.mariadb.scheduled_events import scheduler_setting
from wolfscale.replication.mariadb.schema import GLOBAL_SETTINGS, KNOWN_EVENTS, SCHEMA

log = logs.logger("wolfscale.replication.events")

POLL_SECONDS, IDLE_SECONDS = 0.25, 1.0
MARK_BYTES = 4 << 20
"""The record's mark is renewed after this much of the log, since the next primary reads all that follows."""
MAX_NAMED = 20


class EventKeeper:
    """The keeper owns the primary's event scheduler. Its methods raise `ServerError` and `ConnectionLost`.

    Attributes:
        doubtful: the first events that are kept disabled, since a former primary may have run them.
    """

    def __init__(self, context: DatabaseContext, publish: Callable[[], None]) -> None:
        self.doubtful: tuple[str, ...] = ()
        self._context = context
        self._publish = publish
        self._events = context.database.events
        self._record = EventRecord(self._events, context.database.connect)
        self._capture: Capture | None = None
        self._lock = trio.Lock()
        self._changes = Changes()
        self._unread: list[int] = []
        """The acknowledged statements that are not in `_history` yet end at these log indexes."""
        self._history = EventHistory()
        self._marked_bytes = 0
        self._start_at = 0.0
        self._is_due = True
        self._may_run = self._is_running = self._is_final = self._is_closed = self._is_over = False

    async def take_over(self, capture: Capture, former_index: int) -> None:
        """Enable the cluster's events on the new primary, whose scheduler is still off.

        Args:
            capture: the primary's capture.
            former_index: the log index up to which the entries are of former primaries.
        """
        self._capture = capture
        context, committed = self._context, self._context.cluster.log
        for table, statement in (("known_event", KNOWN_EVENTS), ("global_settings", GLOBAL_SETTINGS)):
            if not (await context.database.query(f"SHOW TABLES FROM {SCHEMA} LIKE '{table}'")).rows:
                await context.marked_sessions.run(statement)
        history = EventHistory()
        if (mark := await self._record.mark()) is not None:
            history.read(committed, (committed.find_sequence(mark.sequence) or 0) + 1, former_index)
            # The log of a new clone may not show until when the former primary ran.
            history.latest_time = history.latest_time or int(time.time())
        elif (newest := newest_group(committed, former_index)) is not None:
            history.read_group(committed, newest[1])
        ran_until = await self._record.take_over(history, self._acknowledged())
        if await self._events.enable():
            # A recurring event would repeat a run if this server's clock had yet to pass it.
            self._start_at = ran_until + 1
        await self._read_doubtful()
        for name in self.doubtful:
            log.warning("an event stays disabled, since the former leader may have run it", event=name)

    async def start(self) -> None:
        """Let the events run from now on, unless the cluster's `event_scheduler` is off."""
        await trio.sleep(max(0.0, self._start_at - time.time()))
        async with self._lock:
            self._may_run = True
            await self._follow_setting()

    def note_statement(self, index: int) -> None:
        """Note the log index at which an acknowledged statement ends."""
        self._unread.append(index)
        self._changes.notify()

    async def set_scheduler(self, user: str, *, on: bool | None) -> None:
        """Set `event_scheduler` for the cluster, and return when a majority has it and the server obeys.

        Args:
            user: the user who sets it.
            on: the value; None for the one that a client has given the server itself.
        """
        async with self._lock:
            if on is None:
                on = await self._context.database.value("SELECT @@event_scheduler") == "ON"
            peers = [peer.notice for peer in self._context.cluster.peers() if peer.notice.server_version]
            is_refused = not on and any(notice.doubtful_events is None for notice in peers)
            if not (is_refused or self._is_closed):
                await self._context.database.query(scheduler_setting(user, on=on))
            await self._follow_setting(always=True)
        if self._is_closed:
            raise ConnectionLost("the leader is stepping down")
        if is_refused:
            raise ServerError(
                Errno.UNKNOWN_ERROR,
                "HY000",
                "event_scheduler cannot be switched off while a node of an older release could lead and run "
                "the events: upgrade all nodes first, or disable the events",
            )

    async def run(self) -> None:
        """Record each statement about events, and each event's last run, until cancelled."""
        while True:
            with self._changes.move_on_when(lambda: bool(self._unread)):
                await sleep_aligned(POLL_SECONDS if self._is_due else IDLE_SECONDS)
            async with self._lock:
                if self._is_over:
                    return
                self._read_statements()
                if self._is_due or self._history.changes or self._is_mark_old():
                    with contextlib.suppress(ServerError, ConnectionLost):
                        await self._follow_setting()
                        await self._write_record()

    def close(self) -> None:
        """Never start the scheduler again, since a drain begins."""
        self._is_closed = True

    async def finish(self) -> None:
        """Write the record a last time, after all sessions have ended."""
        async with self._lock:
            await self._follow_setting(always=True)
            while await self._write_record():
                pass
            self._is_over = True

    async def _follow_setting(self, *, always: bool = False) -> None:
        # Unless the setting has changed, the server is left alone: a client's SET may be on its way here.
        on = self._may_run and not self._is_closed and await self._events.is_scheduler_wanted()
        if on != self._is_running or always:
            self._is_due = True
            if on and self._is_final:
                await self._write_record(will_run=True)
            await self._events.set_scheduler(on)
            self._is_running = on

    async def _write_record(self, *, will_run: bool = False) -> bool:
        """Bring the record up to date, and return whether it has got new statements."""
        capture = self._capture
        assert capture is not None
        self._is_due = True
        present = await self._events.present()
        ending = {event: state for event, state in present.items() if state.last_time and state.is_recorded}
        # MariaDB disables an event when its last run begins, and logs only the DROP of one that it drops.
        ended = [event for event, state in ending.items() if state.is_disabled]
        if ended and (written := await self._context.database.binlog_position()) is not None:
            await capture.changes.wait_until(lambda: self._acknowledged() >= written.sequence)
        self._read_statements()
        changes, sequence = dict(self._history.changes), self._acknowledged()
        # After a statement, a name may stand for another event than the server has just shown.
        ended = [] if changes else ended
        is_final = bool(ending) and not (changes or self._is_running or will_run)
        dropping = [event for event in ended if not ending[event].is_preserved]
        if changes or len(ended) > len(dropping) or is_final != self._is_final or self._is_mark_old():
            # If the commit's outcome is lost, the scheduler must still not start on a final record.
            self._is_final |= is_final
            await self._record.advance(
                changes,
                sequence,
                ended=set(ended) - set(dropping),
                doubtful=dropping if is_final else (),
                is_final=is_final,
            )
            self._is_final, self._marked_bytes = is_final, capture.statistics.bytes
            await self._read_doubtful()
        self._history = EventHistory()
        self._is_due = bool(changes or (ending and self._is_running))
        return bool(changes)

    def _read_statements(self) -> None:
        unread, self._unread = self._unread, []
        for index in unread:
            self._history.read_group(self._context.cluster.log, index)

    async def _read_doubtful(self) -> None:
        events = (await self._record.doubtful())[:MAX_NAMED]
        if (names := tuple(f"{event.schema}.{event.name}" for event in events)) != self.doubtful:
            self.doubtful = names
            self._publish()

    def _is_mark_old(self) -> bool:
        return self._capture is not None and self._capture.statistics.bytes >= self._marked_bytes + MARK_BYTES

    def _acknowledged(self) -> int:
        return self._capture.acknowledged.sequence if self._capture and self._capture.acknowledged else 0
