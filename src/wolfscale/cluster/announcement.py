"""A node adds its addresses, host state and commit latency to the notice (member status) that peers get."""

import contextlib
import shutil
import time
from collections.abc import Callable, Iterable
from pathlib import Path

import msgspec
import trio

from wolfscale import __version__
from wolfscale.cluster.configured_options import configured_effects
from wolfscale.common.orders.locked_slots import LockedSlots
from wolfscale.common.reports.deadly_statements import DeadlyStatements
from wolfscale.common.tasks.side_tasks import SideTasks
from wolfscale.common.tasks.threads import Refresh
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.config import Config
from wolfscale.node.storage.raft_storage import WAL_NAME
from wolfscale.proxy.cluster.node_names import node_name
from wolfscale.replication.members.backups import BackupNotice
from wolfscale.replication.members.notice import HostNotice, MemberNotice, OptionEffect
from wolfscale.replication.members.slowness import SlownessNotice
from wolfscale.replication.recovery.clone_space import measure_data, missing_bytes

POLL_SECONDS = 10.0
"""The figures about disk space are refreshed when they are older than this."""
MEASURE_SECONDS, MEASURE_SHARE = 4.0, 0.005
"""The data's size is measured this often, or less often if that would take more than this share of a core."""


class Announcement:
    """Each node has one announcement, which adds the node's own status to its database's notices.

    Args:
        config: the node's configuration.
        leader: a function that returns the leader's id, or an empty string if no leader is known.
        address: a function that returns the address at which peers reach the node.
        old_members: a function that returns the ids of the members that are refused as too old.

    Attributes:
        log_problem: why the node cannot write its log now, or empty; updated by the `Recorder`.
        settings_digest: the digest of the node's settings; updated by `SettingsWatch`.
        slowness: the node's delays, and whether it is slow; updated by `SlowMember`.
        is_full: whether the node's machine is full; updated by `watch_fullness`.
        hears: whether the node hears from each other member, by id; updated by `Partitions`.
        backups: the node's part in the automatic backups; updated by `BackupDuty`.
        closed: the databases that an import closes; updated by `ImportDuty`.
        import_state: the state of that import; updated by `ImportDuty`.
        locked_slots: the write locks, by the term that this node leads; updated by `WriteLockCalls`.
        locks_first: whether the node's transactions have no deferred locks and defer none; updated by
            `LockCalls`.
        wants_vote: whether the member asks for a vote if it has none; updated by `SiteCalls`.
        side_tasks: the node's side tasks, whose failures are announced.
        deadly_statements: the statements that the node's proxies have given up.
    """

    def __init__(
        self,
        config: Config,
        *,
        leader: Callable[[], str],
        address: Callable[[], str],
        old_members: Callable[[], Iterable[str]] = tuple,
    ) -> None:
        self.side_tasks = SideTasks()
        self.deadly_statements = DeadlyStatements()
        self.log_problem = ""
        self.settings_digest = ""
        self.slowness = SlownessNotice()
        self.is_full = False
        self.hears: dict[str, bool] = {}
        self.backups = BackupNotice()
        self.closed: tuple[str, ...] = ()
        self.locked_slots: dict[int, LockedSlots] = {}
        self.locks_first = False
        self.import_state = b""
        self._directories = [config.data_dir, config.data_dir / WAL_NAME]
        self._leader = leader
        self._old_members = old_members
        self._config = config
        self._address = address
        self._published_address = self._api_url = self._mysql_address = ""
        self._fsync = config.wal.fsync
        self.wants_vote = config.node.voter
        self._polled_at = time.monotonic()
        self._host = HostNotice()
        self._poll = Refresh(self._look)
        self._hardening: dict[str, str] | None = None
        self._option_effects: tuple[OptionEffect, ...] = ()
        self._shown: dict[str, object] = {}
        self._shown_of_host: dict[str, object] = {}
        self._look()

    def configure(self, config: Config) -> None:
        """Announce what follows from a reloaded configuration."""
        self._config, self._hardening = config, None

    def show(self, **fields: object) -> None:
        """Give new values to fields of `MemberNotice` that are only for display."""
        self._shown.update(fields)

    def show_of_host(self, **fields: object) -> None:
        """Give new values to fields of `HostNotice` that are only for display."""
        self._shown_of_host.update(fields)

    def add_directory(self, directory: Path) -> None:
        """Add a directory that must not run out of disk space; this blocks, so call it only at startup."""
        self._directories.append(directory)
        self._look()

    async def watch_clone_room(self, data_directory: Path) -> None:
        """Keep track of whether MariaDB's disk has room for a second copy of its data, until cancelled."""

        def measure() -> tuple[int, float]:
            started, missing = time.thread_time(), 0
            with contextlib.suppress(OSError):
                missing = missing_bytes(data_directory, measure_data(data_directory).disk_bytes)
            return missing, time.thread_time() - started

        while True:
            missing, seconds = await trio.to_thread.run_sync(measure, abandon_on_cancel=True)
            self.show_of_host(clone_missing_bytes=missing)
            await sleep_aligned(max(MEASURE_SECONDS, seconds // MEASURE_SHARE))

    def complete(self, notice: MemberNotice) -> MemberNotice:
        """Return the database's notice with the node's addresses, leader, host state and latency added."""
        now = time.monotonic()
        if now - self._polled_at > POLL_SECONDS:
            self._polled_at = now
            self._poll.start()
        if (address := self._address()) != self._published_address:
            self._published_address = address
            self._api_url = self._config.api_url(address)
            self._mysql_address = self._config.mysql_address(address)
        if notice.hardening is not None and notice.hardening != self._hardening:
            self._hardening = notice.hardening
            self._option_effects = configured_effects(self._config, notice.hardening)
        locked = self.locked_slots.get(notice.term)
        host = msgspec.structs.replace(
            self._host,
            clock=time.time(),
            log_problem=self.log_problem,
            old_members=tuple(map(node_name, self._old_members())),
            failed_tasks=self.side_tasks.failed,
            deadly_statements=self.deadly_statements.recent,
            **self._shown_of_host,
        )
        return msgspec.structs.replace(
            notice,
            api_url=self._api_url,
            leader=self._leader(),
            mysql_address=self._mysql_address,
            host=host,
            option_effects=self._option_effects,
            settings_digest=self.settings_digest,
            slowness=self.slowness,
            is_full=self.is_full,
            hears=self.hears,
            backups=self.backups,
            closed=self.closed,
            import_state=self.import_state,
            locked_until=locked.newest if locked else 0,
            locked_slots=locked,
            accepts_compressed=self._config.wal.compression,
            locks_first=self.locks_first,
            priority=self._config.node.priority,
            wants_vote=self.wants_vote,
            **self._shown,
        )

    def _look(self) -> None:
        total, free = least_room(self._directories)
        self._host = HostNotice(
            version=__version__,
            disk_total_bytes=total,
            disk_free_bytes=free,
            fsync=self._fsync,
        )


def least_room(directories: Iterable[Path]) -> tuple[int, int]:
    """Return the total size and this user's free bytes of the fullest file system among the directories."""
    found = []
    for directory in directories:
        with contextlib.suppress(OSError):
            found.append(shutil.disk_usage(directory))
    if not found:
        return 0, 0
    fullest = min(found, key=lambda each: each.free / max(1, each.total))
    return fullest.total, fullest.free
