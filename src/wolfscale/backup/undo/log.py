"""A log reader passes each committed event on once, whichever members and stored files it has to read."""

import math
from collections.abc import Callable, Sequence
from contextlib import closing
from itertools import islice
from typing import Final

import msgspec
import trio
from msgspec.structs import replace

from wolfscale.backup.archive import SERVER_ID
from wolfscale.backup.errors import BackupError
from wolfscale.backup.store.names import LogFile
from wolfscale.backup.store.rclone import Remote
from wolfscale.backup.undo.errors import Inexact, NotInLog, UndoFailed
from wolfscale.backup.undo.stored_log import stored_events
from wolfscale.backup.uploader.log_copy import SILENCE_SECONDS, OpenLog
from wolfscale.mysql.binlog.dump import DumpDecoder
from wolfscale.mysql.binlog.events import gtid_of
from wolfscale.mysql.binlog.groups import CONTROL_EVENTS
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.header import EventType, check_checksum, parse_header
from wolfscale.mysql.binlog.log_request import LogRequest
from wolfscale.mysql.errors import ConnectionLost, ServerError

Visit = Callable[[bytes], None]

_REQUEST: Final = LogRequest(
    server_id=SERVER_ID,
    position="",
    heartbeat_seconds=None,
    non_blocking=True,
    periodic=True,
    annotations=True,
)
_STORED_EVENTS: Final = 256
"""A thread reads this many events of the store at a time."""


class _EnoughRead(Exception):
    """A visitor raises this to end the reading of a member's log."""


class LogReader:
    """A reader goes through the log once.

    Args:
        open_log: opens a member's log.
        members: returns the members' peer addresses, beginning with this machine's.
        leader: returns the leader's, if it is known.
        store: the store of the automatic backups, if there is one.
    """

    def __init__(
        self,
        open_log: OpenLog,
        *,
        members: Callable[[], Sequence[str]],
        leader: Callable[[], str | None],
        store: Remote | None,
    ) -> None:
        self._open_log = open_log
        self._members = members
        self._leader = leader
        self._store = store
        self._reached: Gtid | None = None
        """All events up to the end of this transaction are visited, and each source must continue here."""
        self._begun: Gtid | None = None
        self._place = self._visited = (0, 0, False)
        """A place is a group's GTID sequence number, the number of an event in it, and whether this is the
        Annotate_rows event after that one. The store has none of those."""
        self._has_caught_up = False

    async def read(self, first: Gtid | float, last: Gtid, visit: Visit) -> None:
        """Visit the events from a transaction or a time to at least `last`, without those of earlier calls.

        Raises:
            UndoFailed, BackupError: see `read_since`.
            NotInLog: neither a member nor the store has the log from the first transaction on.
            Inexact: the first transaction was read, but the log has a gap after it.
            ConnectionLost: no member responds, or the last transaction was lost with its leader.
        """
        if not isinstance(first, Gtid):
            if self._reached is None:
                await self.read_since(first, visit)
            first = self._reached or last
        if self._reached == last:
            return
        # Each term begins with a write of the leader, so a client's transaction follows one of its term.
        self._reached = self._reached or replace(first, sequence=first.sequence - 1)
        try:
            await self._read_on(replace(_REQUEST, leader_position=str(last)), visit)
        except NotInLog as error:
            raise self._missing(first) from error
        if self._reached.server_id > last.server_id or self._reached.sequence < last.sequence:
            raise ConnectionLost("the leader has changed")

    async def read_since(self, moment: float, visit: Visit) -> None:
        """Visit the events from a Unix time, or a little before it, as far as the log or the store has them.

        Raises:
            ConnectionLost: no member responds.
            UndoFailed: the members have meanwhile dropped a part of the log that the store lacks.
            BackupError: the store cannot be read; the member's log has been visited all the same.
        """
        request = replace(_REQUEST, oldest=True, since=moment)
        try:
            if self._store is not None and parse_header(await self._oldest()).timestamp >= moment:
                await self._from_store(lambda file: file.time >= moment, visit)
            await self._read_on(request, visit)
        except BackupError:
            await self._from_members(lambda: request, self._once(visit))
            raise
        except NotInLog as error:
            raise UndoFailed(
                f"no member sends the log after {self._reached or 'that time'}, so the search is incomplete: "
                "run it again"
            ) from error

    def _missing(self, first: Gtid) -> Inexact:
        """Return the error that says which part of the log from a transaction on is missing."""
        if self._begun is not None and self._begun.sequence >= first.sequence:
            return Inexact(
                f"the log has a gap after {self._begun}, and an undo must see all changes since {first}"
            )
        # The store is read only where it leads up to a member's log, so its earlier files are not known.
        stored = (
            "there is no [backup] target"
            if self._store is None
            else "the backups' log lacks it or has a gap after it"
        )
        return NotInLog(f"no member's log has transaction {first}, and {stored}")

    async def _read_on(self, request: LogRequest, visit: Visit) -> None:
        """Read to the end of the log; the members may drop more of it whenever the store is being read."""

        def resumed() -> LogRequest:
            if self._reached is None:
                return request
            return replace(_REQUEST, position=str(self._reached), leader_position=request.leader_position)

        while True:
            try:
                await self._from_members(resumed, self._once(visit))
            except NotInLog:
                if not await self._from_store_onwards(visit):
                    raise
            else:
                self._reached, self._has_caught_up = self._begun or self._reached, True
                return

    def _once(self, visit: Visit) -> Visit:
        def visit_if_new(event: bytes) -> None:
            sequence, number, _ = self._place
            is_text = event[4] == EventType.ANNOTATE_ROWS
            gtid = gtid_of(event) if event[4] == EventType.GTID else None
            self._place = (gtid.sequence, 0, False) if gtid else (sequence, number + (not is_text), is_text)
            if self._place > self._visited:
                check_checksum(event)
                visit(event)
                self._visited = self._place
                if gtid:
                    self._reached, self._begun = self._begun or self._reached, gtid

        return visit_if_new

    async def _oldest(self) -> bytes:
        """Return the first Gtid event of a member's log."""
        found = []

        def keep(event: bytes) -> None:
            found.append(event)
            raise _EnoughRead

        await self._from_members(lambda: replace(_REQUEST, oldest=True), keep)
        if not found:
            raise ConnectionLost("the log has no transaction yet")
        return found[0]

    async def _from_store_onwards(self, visit: Visit) -> bool:
        """Visit the stored events after those that are visited, and return whether there were any."""
        if (after := self._reached) is not None:
            await self._from_store(lambda file: file.last.sequence > after.sequence, visit, after.sequence)
        return self._reached != after

    async def _from_store(
        self, is_wanted: Callable[[LogFile], bool], visit: Visit, after: float = math.inf
    ) -> None:
        """Visit stored events until they overlap a member's log; see `stored_events` for the arguments."""
        if self._store is None:
            return
        visited, visit = self._visited, self._once(visit)
        with closing(stored_events(self._store, await self._oldest(), is_wanted, after)) as events:
            while batch := await trio.to_thread.run_sync(lambda: list(islice(events, _STORED_EVENTS))):
                _visit_all(batch, visit)
        if self._visited != visited:
            self._reached = self._begun

    async def _from_members(self, request: Callable[[], LogRequest], visit: Visit) -> None:
        """Visit the events of the first member that has them."""
        problem: Exception = ConnectionLost("no member sends its log: see `wolfscale status`")
        # The leader is spared the long first read. Later ones hold locks, and cannot wait for a follower.
        preferred = self._leader() if self._has_caught_up else None
        for address in filter(None, dict.fromkeys([preferred, *self._members()])):
            try:
                return await self._from_member(address, request(), visit)
            except _EnoughRead:
                return None
            except ServerError:
                problem = NotInLog("no member's log continues at the requested position")
            except OSError, trio.BrokenResourceError, trio.TooSlowError:
                continue
        raise problem

    async def _from_member(self, address: str, request: LogRequest, visit: Visit) -> None:
        decoder, event = DumpDecoder(semi_sync=False), bytearray()
        with trio.fail_after(SILENCE_SECONDS):
            stream = await self._open_log(address, msgspec.msgpack.encode(request))
        async with stream:
            while not decoder.ended:
                with trio.fail_after(SILENCE_SECONDS):
                    if not (data := await stream.receive_some()):
                        raise ConnectionError(f"the node at {address} has ended the stream of its log")
                events = []
                for part in decoder.feed(data):
                    event += part.data
                    if part.last:
                        events.append(bytes(event))
                        event.clear()
                _visit_all(events, visit)


def _visit_all(events: Sequence[bytes], visit: Visit) -> None:
    for event in events:
        if event[4] not in CONTROL_EVENTS:
            visit(event)
