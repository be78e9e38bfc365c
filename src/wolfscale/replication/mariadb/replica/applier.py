"""One task starts, stops and configures a server's replica threads, and outlives the server's roles.

Other tasks state what they want, and wait until it holds. They send no statement themselves, so cancelling
one of them never leaves a change half done. `applier_state` decides on the order of the statements.
"""

import math
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import replace

import trio

from wolfscale.common.tasks.changes import Changes
from wolfscale.errors import InvariantError, WolfScaleError
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.replication.mariadb.replica.applier_state import Action, ApplierState
from wolfscale.replication.mariadb.replica.demand import Demand
from wolfscale.replication.mariadb.replica.replica_threads import (
    ReplicaStatus,
    ReplicaThreads,
    Source,
    failure,
)

RETRY_SECONDS = 1.0
STRICT_SECONDS = 10.0
"""A cancelled task waits this long for the end of the idempotent mode."""

ErrorPolicy = Callable[[ReplicaStatus, int], Awaitable[bool]]
"""A policy gets a status with an error and the applied GTID sequence number, and gives up with False."""
StopOthers = Callable[[], Awaitable[None]]
"""Such a function returns when no other replication connection is left."""


class Applier:
    """The applier owns one server's replica threads; any task may use it while `running` lasts.

    A method that waits raises the error of a statement that fails meanwhile, `ServerError` or
    `ConnectionLost`. What was asked for stays wanted then, as after a cancellation, and is tried again.

    Attributes:
        threads: the statements and queries; other tasks use only the queries.
        changes: notified when something is asked for, and when an action ends.
    """

    def __init__(self, threads: ReplicaThreads) -> None:
        self.threads = threads
        self.changes = Changes()
        self._state = ApplierState()
        self._actions = 0
        self._action_scope = trio.CancelScope()
        self._error: Exception | None = None

    @property
    def is_attached(self) -> bool:
        """Return whether the server is meant to replicate."""
        return self._state.source is not None

    @property
    def allows_others(self) -> bool:
        """Return whether another connection may replicate, until `running` calls its `stop_others`."""
        return self._state.allows_others

    @property
    def parallel(self) -> bool:
        """Return whether worker threads may be applying; they must be given only transactional groups."""
        return self._state.may_be_parallel

    def has_limits(self, *, analyzes: bool) -> bool:
        """Return whether the SQL thread has these limits of `lift_limits`."""
        return self._state.has_limits(analyzes=analyzes)

    async def attach(self, source: Source) -> None:
        """Start replicating serially from a source at `gtid_slave_pos`, in place of any earlier one."""
        self._state.attach(source)
        await self._reach()

    async def detach(self) -> None:
        """Stop the threads until the next `attach`, forget the source and delete the relay logs."""
        self._state.attach(None)
        await self._reach()

    async def start(self) -> None:
        """Start the threads that an error, a backup or an administrator has stopped."""
        self._state.start()
        await self._reach()

    async def restart(self) -> None:
        """Stop both threads and start them serially; unapplied groups are fetched again."""
        self._state.restart()
        await self._reach()

    async def switch(self, *, parallel: bool, unless: Callable[[], bool] = lambda: False) -> None:
        """Restart with or without worker threads, unless something else has stopped the SQL thread.

        Args:
            parallel: whether worker threads are to apply.
            unless: cancels the switch if it returns True; no other task runs between the call and the change
                of `parallel`.
        """
        status = await self.status()
        if (status.sql_running or status.worker_error) and parallel != self.parallel and not unless():
            self._state.restart(parallel=parallel)
            await self._reach()

    async def set_limits(self, *, analyzes: bool) -> None:
        """Give an idle or stopped SQL thread the limits of `lift_limits`, and leave the I/O thread alone."""
        await self._reach()
        if not self.has_limits(analyzes=analyzes):
            self._state.set_limits(analyzes=analyzes)
            await self._reach()

    async def renew_sessions(self) -> None:
        """Restart the idle threads that apply, so that they take the server's global variables."""
        self._state.renew_sessions()
        await self._reach()

    @asynccontextmanager
    async def stopped(self) -> AsyncIterator[None]:
        """Keep the threads stopped inside the context; they start serially when the last such one ends."""
        try:
            with self._state.stopped():
                await self._reach()
                yield
        finally:
            self.changes.notify()
        await self._reach()

    @asynccontextmanager
    async def lenient(self) -> AsyncIterator[None]:
        """Keep the idempotent mode inside the context: rows are overwritten, and missing ones ignored."""
        try:
            with self._state.lenient():
                await self._reach()
                yield
        finally:
            # The caller may be holding back groups that must be applied strictly.
            with trio.move_on_after(STRICT_SECONDS, shield=True), suppress(WolfScaleError, OSError):
                await self._wait(lambda: not self._state.is_too_lenient)
        await self._reach()

    @contextmanager
    def moving(self) -> Iterator[None]:
        """Detach the stopped server if the block, which changes its position, does not finish.

        The threads could start at a position that is not the data's, so only a recovery may attach it again.
        """
        try:
            yield
        except BaseException:
            self._state.attach(None)
            self.changes.notify()
            raise

    async def status(self) -> ReplicaStatus:
        """Return the threads' status, as soon as the node is neither changing them nor keeps them stopped."""
        while True:
            await self._wait(lambda: self._state.is_steady)
            actions = self._actions
            status = await self.threads.status()
            if actions == self._actions and self._state.is_steady:
                break
        if self.parallel:
            error = status.sql_error
            return replace(status, sql_errno=0, sql_error="", unredacted_sql_error="", worker_error=error)
        return status

    async def apply_until(
        self, target: int, get_past: ErrorPolicy, *, seconds: float = math.inf, demand: Demand | None = None
    ) -> None:
        """Wait until the replica has applied a group, and have a policy deal with the errors on the way.

        Args:
            target: the group's GTID sequence number.
            get_past: is called for each error; the wait ends early if it gives up.
            seconds: the time after which the wait ends early.
            demand: is renewed for as long as the wait lasts.
        """
        threads, deadline = self.threads, trio.current_time() + seconds
        while (position := await threads.applied_sequence()) < target and trio.current_time() < deadline:
            if demand is not None:
                demand.renew()
            status = await self.status()
            has_failed = failure(status)[0] and position == await threads.applied_sequence()
            if (has_failed and not await get_past(status, position)) or await threads.applies_soon(target):
                return

    def forget(self) -> None:
        """Note that the server's process has ended; the next one stays detached until `attach`."""
        self._action_scope.cancel()
        self._state.forget()
        self._error = ConnectionLost("MariaDB has ended")
        self.changes.notify()

    @asynccontextmanager
    async def running(self, stop_others: StopOthers = trio.lowlevel.checkpoint) -> AsyncIterator[None]:
        """Run the applier's task inside the context; the threads then stay as they are.

        A cancellation reaches the task last, so that it can still undo what the cancelled tasks wanted.
        """
        scope = trio.CancelScope(shield=True)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._run, scope, stop_others)
            try:
                yield
            finally:
                scope.cancel()

    async def _reach(self) -> None:
        await self._wait(lambda: self._state.is_reached)

    async def _wait(self, holds: Callable[[], bool]) -> None:
        before = self._error
        self.changes.notify()
        await self.changes.wait_until(lambda: self._error is not before or holds())
        if self._error is not before and self._error is not None:
            raise self._error

    async def _run(self, scope: trio.CancelScope, stop_others: StopOthers) -> None:
        with scope:
            while True:
                if (action := self._state.next()) is None:
                    await self.changes.wait()
                elif not await self._try(action, stop_others):
                    with trio.move_on_after(RETRY_SECONDS):
                        await self.changes.wait()

    async def _try(self, action: Action, stop_others: StopOthers) -> bool:
        succeeded = False
        self._actions += 1
        self._state.begin(action)
        try:
            with trio.CancelScope() as self._action_scope:
                if action is Action.STOP_ALL:
                    await stop_others()  # first, since the SQL thread may be waiting for their locks
                await self._execute(action)
                succeeded = True
        except InvariantError:
            raise
        except (WolfScaleError, OSError) as error:
            self._error = error
        finally:
            self._state.end(succeeded=succeeded)
            self.changes.notify()
        return succeeded

    async def _execute(self, action: Action) -> None:
        threads = self.threads
        match action:
            case Action.STOP_ALL | Action.STOP:
                await threads.stop(interrupt_workers=self._state.may_have_workers)
            case Action.DETACH:
                await threads.reset()
            case Action.ATTACH:
                assert self._state.source is not None
                await threads.configure(self._state.source)
            case Action.SERIAL | Action.PARALLEL:
                await threads.set_mode(parallel=action is Action.PARALLEL)
            case Action.STRICT | Action.LENIENT:
                await threads.set_lenient(lenient=action is Action.LENIENT)
            case Action.LIMITS_FOR_ROWS | Action.LIMITS_FOR_ANALYZE:
                await threads.set_limits(analyzes=action is Action.LIMITS_FOR_ANALYZE)
            case Action.RESTART_SQL_THREAD:
                await threads.restart_sql_thread()
            case Action.START:
                await threads.start()
