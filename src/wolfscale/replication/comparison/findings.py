"""Every member keeps what the comparisons have found, so that it outlives failovers and restarts.

Only the leader changes the findings. They travel in the notices, and the greatest version wins.
"""

import secrets
import time
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from itertools import accumulate
from pathlib import Path

import msgspec
import trio
from msgspec.structs import replace

from wolfscale.common.tasks.changes import Changes
from wolfscale.common.tasks.timers import next_aligned
from wolfscale.host.durability import replace_file
from wolfscale.mysql.changed_tables import TableName
from wolfscale.replication.log.positions import CommittedSequence
from wolfscale.replication.log.table_history import later_names
from wolfscale.replication.members.backups import WrongData
from wolfscale.replication.members.cluster import Cluster, Peer
from wolfscale.replication.members.damage import causes_of
from wolfscale.replication.members.notice import Cause, Concern, Differing, Verification

VERIFICATION_FILE = "verification"
MAX_VERDICT_BYTES = 24 << 10
"""The verdicts take no more of a notice than this, which is enough for some hundred tables."""
MAX_WRONG, MAX_WRONG_TABLES = 8, 10
"""The findings remember so many cases of wrong data for the backups' sake, each with so many names."""
_SAVE_SECONDS = 5.0


def read_findings(directory: Path) -> Verification:
    """Return the findings that a node has saved in its data directory. This call blocks."""
    try:
        return msgspec.json.decode((directory / VERIFICATION_FILE).read_bytes(), type=Verification)
    except OSError, msgspec.MsgspecError:  # the peers have them too
        return Verification()


class Findings:
    """This object owns one member's copy of the findings. One task calls `run`.

    Attributes:
        current: the newest findings that this member knows of.
        changes: notified when the verdicts or the cleared concerns change.
    """

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        self.current = read_findings(directory)
        self.changes = Changes()
        self._cluster = cluster
        self._path = directory / VERIFICATION_FILE
        self._corruptions: set[int] = set()
        """These concerns about corruption are remembered as wrong data already."""

    @property
    def members(self) -> Collection[str]:
        """Return the names of all members with data, whether they are up or not."""
        return self._cluster.names_with_data()

    def concerns(self) -> dict[str, Sequence[Concern]]:
        """Return the open concerns of the members that are heard from, by name."""
        return {
            member.name: [each for each in member.notice.concerns if each.id not in self.current.cleared]
            for member in (self._cluster.own, *self._cluster.peers())
        }

    def note(self, **changes: object) -> None:
        """Change fields of the findings, as the leader."""
        term, number = self.current.version
        if (changed := replace(self.current, **changes)) != self.current:
            self._take(replace(changed, version=(max(term, self._cluster.term), number + 1)))

    def set_verdict(self, name: TableName, verdict: Differing | None) -> None:
        """Replace or remove the verdict on an object; those that lead to a repair get room first."""
        if verdict is not None and not self.current.differing:
            self.note(followed=CommittedSequence(self._cluster.log).value)
        earlier = self.current.verdict_on(name)
        for member in verdict.members if verdict is not None else ():
            # Unsafe DDL says nothing against the backups from before it.
            is_explained = Cause.UNSAFE_DDL in causes_of(self.concerns().get(member, ()), name)
            if not is_explained and (earlier is None or member not in earlier.members):
                self._remember(member, name)
        verdicts = {each.name: each for each in self.current.differing} | {name: verdict}
        ordered = sorted(filter(None, verdicts.values()), key=lambda each: not each.repair)
        sizes = accumulate(len(msgspec.msgpack.encode(each)) for each in ordered)
        self.note(differing=tuple(ordered[: sum(size <= MAX_VERDICT_BYTES for size in sizes)]))

    def _remember(self, member: str, name: TableName | None) -> None:
        """Add a table to what has been wrong on a member since all data was last found equal."""
        known, since = self.current.wrong, self.current.equal_at
        others = [each for each in known if (each.member, each.since) != (member, since)]
        earlier = [each.tables for each in known if each not in others]
        tables = sorted({str(name)}.union(*earlier))
        is_all = name is None or () in earlier or len(tables) > MAX_WRONG_TABLES
        new = WrongData(
            id=secrets.randbits(48),
            member=member,
            tables=() if is_all else tuple(tables),
            since=since,
            until=time.time(),
        )
        self.note(wrong=(*others, new)[-MAX_WRONG:])

    async def follow_ddl(self) -> set[TableName]:
        """Extend each verdict to the names that DDL may have given its table, and return these names."""
        known, log = self.current, self._cluster.log
        if not known.differing:
            return set()
        until = CommittedSequence(log).value
        renamed = await later_names(
            log, (each.name for each in known.differing), known.followed or until, until
        )
        for verdict in known.differing:
            for name in renamed.get(verdict.name, set()) - {verdict.name}:
                if self.current.verdict_on(name) is None:
                    # The other table may be unrelated, so it needs a majority of its own.
                    self.set_verdict(name, replace(verdict, name=name, sound=()))
        self.note(followed=max(until, self.current.followed))
        return set().union(*renamed.values())

    def clear(self, ids: Iterable[int]) -> None:
        """Tell the members that the concerns with these ids are over."""
        members = self._cluster.own, *self._cluster.peers()
        reported = {each.id for member in members for each in member.notice.concerns if each.id}
        self.note(cleared=tuple(sorted(reported & {*self.current.cleared, *ids})))

    async def run(self) -> None:
        """Take newer findings from the peers, and save them, until cancelled."""
        saved = self.current
        with self._cluster.changes.calling(self._learn):
            self._learn()
            while True:
                with trio.move_on_at(next_aligned(_SAVE_SECONDS)):
                    await self.changes.wait_until(partial(self._has_other_verdicts, saved))
                if self.current != saved:
                    saved = self.current
                    with suppress(OSError):  # a full disk has an alert of its own
                        await trio.to_thread.run_sync(
                            partial(replace_file, mode=0o600), self._path, msgspec.json.encode(saved)
                        )

    def _has_other_verdicts(self, earlier: Verification) -> bool:
        return self.current.differing != earlier.differing

    def _learn(self) -> None:
        peers = self._cluster.peers()
        known = filter(None, (peer.notice.verification for peer in peers))
        self._take(max([self.current, *known], key=Verification.rank))
        if self._cluster.is_leader:
            # A member fetches a corrupt table at once, perhaps before any comparison sees it.
            for peer in peers:
                for each in peer.notice.concerns:
                    if each.cause == Cause.CORRUPTION and each.id not in self._corruptions:
                        self._corruptions.add(each.id)
                        self._remember(peer.name, each.table)
            self._remember_unsafe_ddl([self._cluster.own, *peers])

    def _remember_unsafe_ddl(self, members: Iterable[Peer]) -> None:
        """Add the statements that members have newly found unsafe, and that no restore can repeat either."""
        known = self.current.wrong
        newest = max((each.sequence for each in known), default=0)
        found = [
            each
            for member in members
            for each in member.notice.concerns
            if each.cause == Cause.UNSAFE_DDL and each.sequence > newest
        ]
        new = [
            WrongData(
                id=sequence,
                member="",
                tables=tuple(sorted({str(each.table) for each in found if each.sequence == sequence})),
                since=0,
                until=time.time(),
                sequence=sequence,
            )
            for sequence in sorted({each.sequence for each in found})
        ]
        if new:
            self.note(wrong=(*known, *new)[-MAX_WRONG:])

    def _take(self, newer: Verification) -> None:
        before, self.current = self.current, newer
        if (before.differing, before.cleared) != (newer.differing, newer.cleared):
            self.changes.notify()
