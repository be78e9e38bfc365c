"""A node generates unique ids from its clock, its member number, a lease and a high-water mark on disk."""

import functools
import time
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, NoReturn, Protocol

import msgspec
import trio

from wolfscale.cluster.cluster import NodeCluster
from wolfscale.common import logs
from wolfscale.common.ids import (
    END_MS,
    EPOCH_MS,
    LEASE_MS,
    MAX_COUNT,
    NODE_NUMBERS,
    QUARANTINE_MS,
    AheadOfClock,
    IdError,
    IdGenerator,
    IdsUnavailable,
    LeaseNeeded,
    MarkNeeded,
    Obstacle,
)
from wolfscale.common.reports.wording import counted
from wolfscale.common.tasks.changes import Changes
from wolfscale.host.durability import replace_file
from wolfscale.node.node import Node

log = logs.logger("wolfscale.app.ids")

MARK_FILE = "ids.json"
TIMEOUT_SECONDS = 5.0
"""A request for ids waits this long for the clock, the cluster or the disk, then fails with the reason."""

RENEW_SECONDS = LEASE_MS / 1000 / 6
RETRY_SECONDS = 0.5
FAILURE_SECONDS = 10.0
CONFIRM_SECONDS = 15.0


class Place(Protocol):
    """The id generator learns and confirms the node's member number through this interface."""

    @property
    def changes(self) -> Changes:
        """Return the notifier that signals a change of the member number."""

    @property
    def number(self) -> int:
        """Return the permanent number that the cluster gave this member, or 0 while the node is no member."""

    async def confirm(self) -> bool:
        """Return whether a majority confirms, after this call began, that the node still has its number."""


class NodePlace:
    """This adapter gives the id generator the member number of a running Raft node."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._cluster = NodeCluster(node)

    @property
    def changes(self) -> Changes:
        """Return the notifier that signals a change of the node's role or member number."""
        return self._node.role_changes

    @property
    def number(self) -> int:
        """Return the node's committed member number, or 0 while the node is no member."""
        return self._node.settled_number

    async def confirm(self) -> bool:
        """Catch up with the leader's commit index, and return whether the member number is unchanged."""
        number = self.number
        with trio.move_on_after(CONFIRM_SECONDS):
            return await self._cluster.has_whole_log() and self.number == number != 0
        return False


class Mark(msgspec.Struct, frozen=True, kw_only=True):
    """The file `ids.json` stores the high-water mark of the ids that this node has generated.

    Attributes:
        number: the member's number.
        mark_ms: a time that is later than the timestamp of every id generated so far.
        opens_ms: the time before which no ids may be generated; 0 for most members, see `common.ids`.
    """

    number: Annotated[int, msgspec.Meta(ge=1)]
    mark_ms: Annotated[int, msgspec.Meta(ge=EPOCH_MS, le=END_MS)] = EPOCH_MS
    opens_ms: Annotated[int, msgspec.Meta(ge=0, le=END_MS)] = 0


class NodeIds:
    """A node generates unique ids here for its HTTP API and its proxy workers.

    Args:
        place: the source of the member number.
        data_dir: the directory that holds the high-water mark.
        clock: a function that returns milliseconds since 1970; the clock may step in either direction.
    """

    def __init__(
        self, place: Place, data_dir: Path, *, clock: Callable[[], int] = lambda: time.time_ns() // 1_000_000
    ) -> None:
        self._place = place
        self._path = data_dir / MARK_FILE
        self._clock = clock
        self._generator: IdGenerator | None = None
        self._opens_ms = 0
        self._failure = ""
        self._changes = Changes()
        self._lease_wanted = trio.Event()
        self._taking = trio.Lock()
        self.given = 0
        """The node has generated this many ids since it started."""

    async def run(self) -> NoReturn:
        """Renew the lease on ids while this node is a member, until cancelled."""
        while True:
            await self._place.changes.wait_until(lambda: self._place.number != 0)
            wanted = self._lease_wanted = trio.Event()
            try:
                pause = RENEW_SECONDS if await self._renew() else RETRY_SECONDS
                self._failure = ""
            except OSError as error:
                self._failure = f"the file {self._path} can neither be read nor written: {error.strerror}"
                log.warning("this node cannot generate ids", reason=self._failure)
                pause = FAILURE_SECONDS
            if pause == RENEW_SECONDS:
                with trio.move_on_after(pause):
                    await wanted.wait()
            else:
                await trio.sleep(pause)

    async def _renew(self) -> bool:
        number = self._place.number
        if self._generator is None or self._generator.number != number:
            mark = await trio.to_thread.run_sync(
                functools.partial(read_mark, self._path, number, now_ms=self._clock())
            )
            self._opens_ms = mark.opens_ms
            self._generator = IdGenerator(number, mark_ms=mark.mark_ms)
        asked_ms = self._clock()
        if not await self._place.confirm():
            return False
        self._generator.extend_lease(asked_ms)
        self._changes.notify()
        return True

    async def take(self, count: int) -> list[int]:
        """Return `count` new ids (1 to 4096) in ascending order.

        This call is a trio checkpoint. Cancelling it leaves at most a gap in the ids.

        Raises:
            IdError: `count` is out of range.
            IdsUnavailable: no ids can be generated now; the message says why and what to do.
            IdTimeOverflow: the clock is past the year 2095.
        """
        if not 1 <= count <= MAX_COUNT:
            raise IdError(f"a request cannot have {count} ids: ask for 1 to {MAX_COUNT} at a time")
        async with self._taking:
            missing: Obstacle | None = None
            with trio.move_on_after(TIMEOUT_SECONDS):
                while True:
                    generator = self._member_generator()
                    if generator is not None:
                        now_ms = self._clock()
                        if now_ms < self._opens_ms:
                            raise _quarantined(generator.number, self._opens_ms - now_ms)
                        missing = generator.obstacle(now_ms, count)
                        if missing is None:
                            self.given += count
                            return generator.take(now_ms, count)
                    await self._overcome(generator, missing)
            raise self._refusal(missing)

    def _member_generator(self) -> IdGenerator | None:
        number = self._place.number
        if not number:
            raise IdsUnavailable(
                "it has not joined its cluster yet, or was removed: see `wolfscale status`, and ask "
                "another node"
            )
        generator = self._generator
        return generator if generator is not None and generator.number == number else None

    async def _overcome(self, generator: IdGenerator | None, missing: Obstacle | None) -> None:
        match missing:
            case MarkNeeded(mark_ms=mark_ms) if generator is not None:
                await self._write(generator, mark_ms)
            case AheadOfClock(wait_ms=wait_ms):
                await trio.sleep(wait_ms / 1000)
            case _:
                self._lease_wanted.set()
                await self._changes.wait()

    async def _write(self, generator: IdGenerator, mark_ms: int) -> None:
        mark = Mark(number=generator.number, mark_ms=mark_ms, opens_ms=self._opens_ms)
        try:
            await trio.to_thread.run_sync(write_mark, self._path, mark)
        except OSError as error:
            raise IdsUnavailable(
                f"the issued ids cannot be recorded in {self._path}: {error.strerror}; check whether the "
                "disk is full or failing"
            ) from error
        generator.mark_written(mark_ms)

    def _refusal(self, missing: Obstacle | None) -> IdsUnavailable:
        match missing:
            case None if self._failure:
                return IdsUnavailable(self._failure)
            case AheadOfClock(wait_ms=wait_ms):
                return IdsUnavailable(
                    f"its clock says {_date(self._clock())}, more than an hour before the last ids or "
                    "before 2026: correct the clock, wait until it has caught up, or ask another node",
                    retry_ms=wait_ms,
                )
            case None | LeaseNeeded():
                return IdsUnavailable(
                    "no majority of the members has responded since its start, or for an hour: check that a "
                    "majority is running"
                )
            case _:
                return IdsUnavailable(f"its disk is too slow to record the issued ids in {self._path}")


def _quarantined(number: int, wait_ms: int) -> IdsUnavailable:
    return IdsUnavailable(
        f"ids with its node number {number} may have been issued before, by a former member or before the "
        f"file {MARK_FILE} was damaged; it starts to issue ids in "
        f"{counted(-(-wait_ms // 60_000), 'minute')}, so ask another node until then",
        retry_ms=wait_ms,
    )


def _date(time_ms: int) -> str:
    return f"{datetime.fromtimestamp(time_ms / 1000, UTC):%Y-%m-%d %H:%M:%S} UTC"


def read_mark(path: Path, number: int, *, now_ms: int) -> Mark:
    """Return the high-water mark at which a member number's ids begin; a new quarantine is persisted first.

    Raises:
        OSError: the file cannot be read or written.
    """
    try:
        stored = msgspec.json.decode(path.read_bytes(), type=Mark)
    except FileNotFoundError:
        stored = None
    except msgspec.MsgspecError as error:
        log.warning(
            "this node's id file is damaged: to avoid duplicates, the node generates no ids for two hours",
            path=str(path),
            reason=str(error),
        )
        mark = Mark(number=number, opens_ms=now_ms + QUARANTINE_MS)
        write_mark(path, mark)
        return mark
    if stored is not None and stored.number == number:
        return stored
    mark = Mark(
        number=number,
        mark_ms=stored.mark_ms if stored is not None else EPOCH_MS,
        # The number 1024 is the first whose ten bits are 0.
        opens_ms=now_ms + QUARANTINE_MS if number > NODE_NUMBERS else 0,
    )
    if mark.opens_ms:
        write_mark(path, mark)
    return mark


def write_mark(path: Path, mark: Mark) -> None:
    """Write the high-water mark of the ids to disk atomically.

    Raises:
        OSError: the write failed, and the old mark is still in place.
    """
    replace_file(path, msgspec.json.encode(mark) + b"\n", mode=0o644)
