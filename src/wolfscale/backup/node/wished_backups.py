"""Any node passes an operator's request for a backup to the uploader's node, which follows it to its end."""

import secrets
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from wolfscale.api.backups import TRANSIENT, BackupFailed, BackupReport
from wolfscale.backup.uploader.orders import Wish
from wolfscale.cluster.announcement import Announcement
from wolfscale.cluster.cluster import NodeCluster
from wolfscale.node.declared_rpcs import RpcService, rpc
from wolfscale.node.errors import RpcFailed, RpcUnavailable, RpcUncertain
from wolfscale.node.node import Node
from wolfscale.node.peers.rpc import UNKNOWN_CALL
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.members.backups import BackupOutcome

CALL_SECONDS: Final = 15.0
MAX_WISHES: Final = 100
"""A node holds at most so many requests that wait, and as many outcomes."""
_OBSTACLE: Final = "its data is not known to be sound, it is the donor of a clone, or it hears no leader"


class WishedBackups(RpcService):
    """This class is both client and server of the RPC.

    The response is a report, or a string that says why to ask for the backup again. See `BackupTaker`.

    Args:
        node: the Raft node.
        announcement: says whether this member is the uploader, and how far its backup is.
        lifecycle: that of the node's MariaDB; None on a witness.
        may_back_up: returns whether that server may be backed up now.
    """

    def __init__(
        self,
        node: Node,
        announcement: Announcement,
        lifecycle: Lifecycle | None,
        may_back_up: Callable[[], bool],
    ) -> None:
        super().__init__(node)
        self._cluster = NodeCluster(node)
        self._announcement = announcement
        self._lifecycle = lifecycle
        self._may_back_up = may_back_up
        self._waiting: dict[str, Wish] = {}
        self._outcomes: dict[str, BackupOutcome] = {}

    @property
    def waiting(self) -> tuple[Wish, ...]:
        """Return the requests that this member's uploader has yet to meet."""
        return tuple(self._waiting.values())

    def take(self, outcomes: Mapping[str, BackupOutcome]) -> None:
        """Note how requests have ended."""
        self._waiting = {id_: wish for id_, wish in self._waiting.items() if id_ not in outcomes}
        self._outcomes = dict([*{**self._outcomes, **outcomes}.items()][-MAX_WISHES:])

    def fail(self, problem: str) -> None:
        """End the requests that wait, since the uploader's process has failed."""
        self.take(dict.fromkeys(self._waiting, BackupOutcome(problem=problem)))

    def drop(self) -> None:
        """Forget the requests that wait, since this member is not the uploader."""
        self._waiting.clear()

    async def start(self, *, is_full: bool) -> BackupReport:
        """Have the uploader take a backup."""
        return await self._ask(is_full=is_full)

    async def report(self, job: str) -> BackupReport:
        """Return the report of the backup with this id."""
        return await self._ask(job)

    async def _ask(self, job: str = "", *, is_full: bool = False) -> BackupReport:
        live = [self._cluster.own, *self._cluster.peers()]
        if not any(each.notice.backups.target for each in live):
            message = "no member that is up takes automatic backups: set target in [backup] on all members"
            raise BackupFailed("no_target", 409, message)
        if (uploader := next((each for each in live if each.notice.backups.keeps), None)) is None:
            raise BackupFailed(TRANSIENT, 503, "no member is the uploader at the moment")
        try:
            value = await self._wish.at(uploader.address, job, is_full=is_full)
        except (RpcUnavailable, RpcUncertain, RpcFailed) as error:
            # 0.7.0: its uploader takes no requests.
            if isinstance(error, RpcFailed) and error.kind == UNKNOWN_CALL:
                message = f"the uploader, {uploader.name}, runs an older WolfScale: upgrade it first"
                raise BackupFailed("refused", 409, message) from error
            raise BackupFailed(TRANSIENT, 503, f"{uploader.name} cannot be reached: {error}") from error
        if isinstance(value, str):
            raise BackupFailed(TRANSIENT, 503, f"{uploader.name} {value}")
        return BackupReport.model_validate(value)

    @rpc("backup.wish", CALL_SECONDS)
    async def _wish(self, job: str, *, is_full: bool) -> Any:
        """Report on the backup with an id; without one, ask for a new backup."""
        response = self._report(job) if job else await self._begin(is_full=is_full)
        return response if isinstance(response, str) else response.model_dump()

    async def _begin(self, *, is_full: bool) -> BackupReport | str:
        if not await self._cluster.has_whole_log():
            return "cannot learn from a leader what is committed"
        if self._lifecycle is None or not self._announcement.backups.keeps:
            return "is no longer the uploader"
        if len(self._waiting) >= MAX_WISHES:
            return f"has {MAX_WISHES} requests for a backup already"
        wish = Wish(id=secrets.token_hex(8), sequence=self._lifecycle.committed_sequence, is_full=is_full)
        self._waiting[wish.id] = wish
        return self._report(wish.id)

    def _report(self, job: str) -> BackupReport | str:
        member = self._node.name
        if (outcome := self._outcomes.get(job)) is not None:
            return BackupReport(id=job, member=member, has_ended=True, **msgspec.structs.asdict(outcome))
        if job not in self._waiting:
            return "does not know that request, since the uploader has changed or restarted"
        return BackupReport(
            id=job,
            member=member,
            copied_bytes=self._announcement.backups.report.copied_bytes,
            obstacle="" if self._may_back_up() else _OBSTACLE,
        )
