"""The leader's node watches the state of an import, and runs the process that follows its source."""

from contextlib import suppress

import msgspec
import trio

from wolfscale.cluster.announcement import Announcement
from wolfscale.cluster.child_process import child_process, send_line
from wolfscale.cluster.identity import certificate_files
from wolfscale.common import logs
from wolfscale.common.tasks.changes import Changes
from wolfscale.config import Config, previous_secret
from wolfscale.importing.node.options import ImportOptions
from wolfscale.importing.node.status import for_notice
from wolfscale.importing.records import SELECT_ALL, Phase, State, state_of
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.node.node import Node
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.mariadb.database import Database

log = logs.logger("wolfscale.app.importing")

OPEN_SECONDS = 0.2
"""The state of an open import is read this often, since its finish waits for that without any writers."""
IDLE_SECONDS = 1.0
"""Otherwise it is read this often; and before the first import has created the table, only after DDL."""
RESTART_SECONDS = 1.0

_READ = f"SET STATEMENT lock_wait_timeout=1 FOR {SELECT_ALL}"


class ImportDuty:
    """The duty follows the import's table while this node is the writable leader. One task runs `run`.

    Args:
        config: the node's configuration.
        secret: the cluster secret.
        node: the Raft node.
        announcement: the object that adds the import to the node's notices.
        database: the node's MariaDB.
        lifecycle: the lifecycle of that server.
    """

    def __init__(
        self,
        config: Config,
        secret: bytes,
        node: Node,
        announcement: Announcement,
        database: Database,
        lifecycle: Lifecycle,
    ) -> None:
        self._config = config
        self._secret = secret
        self._node = node
        self._announcement = announcement
        self._database = database
        self._lifecycle = lifecycle
        self._state: State | None = None
        self._changes = Changes()
        self._may_have_table = True
        self._failures = logs.Repetition()

    async def run(self) -> None:
        """Watch the import whenever this node is the writable leader, until cancelled."""
        lifecycle = self._lifecycle
        with lifecycle.non_transactional_captured.calling(self._expect_table):
            while True:
                await lifecycle.changes.wait_until(lambda: lifecycle.writable)
                with lifecycle.changes.move_on_when(lambda: not lifecycle.writable):
                    async with trio.open_nursery() as nursery:
                        nursery.start_soon(self._follow_when_due)
                        await self._watch()

    async def read(self) -> None:
        """Read the state from this node's MariaDB, which must have applied the whole log.

        A table that cannot be read leaves the state as it was, so that the node can lead nevertheless.

        Raises:
            ConnectionLost: the server is gone.
        """
        self._may_have_table = False
        try:
            state = state_of((await self._database.query(_READ)).rows)
        except (ServerError, msgspec.MsgspecError) as error:
            if not isinstance(error, ServerError) or error.errno != Errno.NO_SUCH_TABLE:
                self._may_have_table = True
                if times := self._failures.times(str(error)):
                    log.warning("the state of the import cannot be read", reason=str(error), times=times)
                return
            state = None
        else:
            self._may_have_table = True
        self._take(state if state is not None and state.plan.phase.is_closed else None)

    def _take(self, state: State | None) -> None:
        announcement, self._state = self._announcement, state
        announcement.import_state = b"" if state is None else for_notice(state)
        closed = () if state is None else state.plan.databases
        if closed != announcement.closed:
            announcement.closed = closed
            self._lifecycle.notify_peers()
            self._lifecycle.changes.notify()  # This node's own view follows these changes.
        self._changes.notify()

    def _expect_table(self) -> None:
        self._may_have_table = True
        self._changes.notify()

    async def _watch(self) -> None:
        while True:
            await trio.sleep(IDLE_SECONDS if self._state is None else OPEN_SECONDS)
            await self._changes.wait_until(lambda: self._may_have_table)
            try:
                await self.read()
            except ConnectionLost:
                self._may_have_table = True

    def _is_following(self) -> bool:
        return self._state is not None and self._state.plan.phase is Phase.FOLLOWING

    async def _follow_when_due(self) -> None:
        while True:
            await self._changes.wait_until(self._is_following)
            with self._changes.move_on_when(lambda: not self._is_following()):
                try:
                    code = await self._run_process()
                    problem = f"its process has exited with code {code}" if code else ""
                except OSError as error:
                    problem = f"its process cannot be started: {error}"
                if problem and (times := self._failures.times(problem)):
                    log.warning(
                        "the process that replicates from the import's source failed",
                        reason=problem,
                        times=times,
                    )
                await trio.sleep(RESTART_SECONDS)

    async def _run_process(self) -> int:
        options = ImportOptions(
            name=self._node.name,
            secret=self._secret,
            previous_secret=previous_secret(self._config, self._secret),
            certificates=certificate_files(self._config),
            addresses=tuple(member.address for member in self._node.membership.members),
            temporary_directory=str(self._config.node.data_dir),
        )
        async with child_process("wolfscale.app.importing.process") as (child, to_child, _):
            with suppress(trio.BrokenResourceError):
                await send_line(to_child, options)
            return await child.wait()
