"""This module assembles the node status for HTTP from Raft, log, database, members, proxy and process."""

import os
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path

from msgspec import Struct
from msgspec.structs import asdict

from wolfscale import __version__
from wolfscale.api.health import can_acknowledge
from wolfscale.api.models import (
    AppliedStatus,
    ConcernStatus,
    DatabaseStatus,
    DifferingStatus,
    FailoverStatus,
    HostStatus,
    ImportStatus,
    LeaderStatus,
    LogStatus,
    MemberStatus,
    NodeStatus,
    ProcessStatus,
    ProxyStatus,
    RaftRole,
    SettingStatus,
    Shown,
    SkippedStatus,
    VerificationStatus,
)
from wolfscale.cluster.cluster import FRESH_SECONDS
from wolfscale.cluster.partitions import Partitions
from wolfscale.cluster.status.backups import backup_status
from wolfscale.cluster.status.schema_changes import schema_changes
from wolfscale.node.node import Node
from wolfscale.raft.types import NodeId, Role, Suffrage
from wolfscale.replication.mariadb.hardening import password_rules
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.damage import DEFINITIONS, INCOMPLETE, UNEXPLAINED
from wolfscale.replication.members.last_resorts import ChosenData, merged
from wolfscale.replication.members.notice import HostNotice, MemberNotice, Verification, decode_notice
from wolfscale.replication.members.ranking import ranked, seconds_to_writable
from wolfscale.replication.members.settings_watch import SettingsWatch
from wolfscale.replication.members.slowness import SlownessNotice

MAX_DIFFERING = 20
"""A status names no more objects that differ than this."""
_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")
_ROLES = {
    Role.FOLLOWER: RaftRole.FOLLOWER,
    Role.PRE_CANDIDATE: RaftRole.CANDIDATE,
    Role.CANDIDATE: RaftRole.CANDIDATE,
    Role.LEADER: RaftRole.LEADER,
}


class NodeStatusSource:
    """The status source builds a new `NodeStatus` for each request, without blocking."""

    def __init__(
        self,
        node: Node,
        own_notice: Callable[[], MemberNotice],
        proxy: Callable[[], ProxyStatus | None],
        partitions: Partitions,
        settings: SettingsWatch,
        is_cut_off: Callable[[], bool],
        announced_import: Callable[[MemberNotice], ImportStatus | None],
    ) -> None:
        self._node = node
        self._own_notice = own_notice
        self._proxy = proxy
        self._partitions = partitions
        self._settings = settings
        self._is_cut_off = is_cut_off
        self._announced_import = announced_import
        self._started = time.monotonic()

    def status(self) -> NodeStatus:
        """Return the current status of the node."""
        node = self._node
        seen = node.status()
        own = self._own_notice()
        notices = {id: decode_notice(notice.data) for id, notice in node.notices.items()} | {node.id: own}
        newest = max(notice.committed_sequence for notice in notices.values())
        members = []
        for member in seen.members:
            reported = notices.get(member.id, MemberNotice())
            fresh = member.notice_age is not None and member.notice_age <= FRESH_SECONDS
            alive = member.id == node.id or (member.connected and fresh)
            slowness = reported.slowness if alive else SlownessNotice()
            members.append(
                MemberStatus(
                    id=member.id,
                    name=member.name,
                    number=member.number,
                    address=member.address,
                    suffrage=member.suffrage.name.lower(),
                    wants_vote=reported.wants_vote,
                    alive=alive,
                    stopping=alive and reported.retiring,
                    unreachable=member.unreachable or "",
                    cannot_reach=self._partitions.unreached_by(member.id),
                    silent_seconds=0.0 if member.id == node.id else _rounded(member.notice_age),
                    match_index=member.match_index or 0,
                    database=_database(reported),
                    applied=_applied(
                        reported, newest if not alive or _misses_commits(reported) else 0, fresh=alive
                    ),
                    writable=reported.writable and reported.term == seen.term,
                    leader=reported.leader,
                    api_url=reported.api_url,
                    mysql_address=reported.mysql_address,
                    host=_host(reported.host, member.notice_age if member.id != node.id else 0.0),
                    sessions=reported.sessions if alive else None,
                    slow=slowness.cause or None,
                    delay_seconds={
                        name: round(one.delay_seconds, 4) for name, one in slowness.measured.items()
                    },
                )
            )
        leader = node.leader
        leading = next(
            (notices[NodeId(one.id)] for one in members if one.alive and one.writable), MemberNotice()
        )
        return NodeStatus(
            id=node.id,
            name=node.name,
            number=node.number,
            address=node.address,
            role=_role(node, own),
            term=seen.term,
            leader=LeaderStatus(id=leader.id, name=leader.name, address=leader.address) if leader else None,
            log=LogStatus(
                first_index=seen.first_index,
                last_index=seen.last_index,
                commit_index=seen.commit_index,
                problem=seen.disk_problem or "",
            ),
            applied=_applied(own, newest if _misses_commits(own) else 0),
            database=_database(own),
            writable=own.writable,
            members=tuple(members),
            proxy=self._proxy(),
            process=ProcessStatus(
                process_id=os.getpid(),
                version=__version__,
                uptime_seconds=round(time.monotonic() - self._started, 3),
                rss_bytes=_resident_bytes(),
            ),
            joining=node.joining or "",
            replaced=str(node.replaced or ""),
            failover=failover_status(leader.id, members, notices) if leader and not node.replaced else None,
            flow_control_share=leading.pace.flow_control_share,
            verification=_verification(notices.values()),
            schema_changes=schema_changes(members, notices),
            backup=backup_status(own, {one.name: notices[NodeId(one.id)] for one in members if one.alive}),
            importing=self._announced_import(leading),
            differing_settings=tuple(_shown(SettingStatus, each) for each in self._settings.differences),
            read_lease=seen.has_lease,
            reads_unconfirmed=self._is_cut_off(),
        )


def failover_status(
    leader_id: str, members: Sequence[MemberStatus], notices: Mapping[NodeId, MemberNotice]
) -> FailoverStatus:
    """Return which member could replace the leader, and how soon; `notices` must cover all live members."""
    voters = [member for member in members if member.suffrage != "learner"]
    left = [member for member in voters if can_acknowledge(member) and member.id != leader_id]
    able = ranked(
        Peer(id=one.id, name=one.name, address=one.address, votes=True, notice=notices[NodeId(one.id)])
        for one in left
        if one.suffrage == "voter"
    )
    if not able:
        return FailoverStatus(spare_leaders=0)
    seconds = seconds_to_writable(able[0].notice) if 2 * len(left) > len(voters) else None
    return FailoverStatus(
        spare_leaders=len(able),
        successor=able[0].name,
        seconds=_rounded(seconds),
        slowest_sequence=notices[NodeId(able[0].id)].slowest_sequence,
    )


def _verification(notices: Collection[MemberNotice]) -> VerificationStatus | None:
    known = [notice.verification for notice in notices if notice.verification is not None]
    if not known:
        return None
    newest = max(known, key=Verification.rank)
    return VerificationStatus(
        equal_at=newest.equal_at or None,
        differing=tuple(
            DifferingStatus(name=str(one.name), members=one.members, sound=one.sound)
            for one in newest.differing[:MAX_DIFFERING]
        ),
        skipped=tuple(map(_skipped, merged(notice.last_resorts for notice in notices).unaccepted)),
    )


def _skipped(choice: ChosenData) -> SkippedStatus:
    names = choice.skipped
    return SkippedStatus(
        id=choice.id,
        member=choice.member,
        sequence=choice.skipped_at,
        tables=None if names is None else tuple(str(name) for name in names if name != DEFINITIONS),
        definitions=DEFINITIONS in (names or ()),
    )


def _host(host: HostNotice, age: float | None) -> HostStatus:
    offset = host.clock_offset(time.time() - age) if age is not None else 0.0
    return _shown(HostStatus, host, clock_offset_seconds=round(offset, 3))


def _rounded(seconds: float | None) -> float | None:
    return None if seconds is None else round(seconds, 3)


def _role(node: Node, own: MemberNotice) -> RaftRole:
    member = node.member
    if member is None:
        return RaftRole.JOINING
    if member.suffrage is Suffrage.LEARNER:
        # A member that is configured as a non-voter is shown as an ordinary follower.
        return RaftRole.LEARNER if own.wants_vote else RaftRole.FOLLOWER
    if member.suffrage is Suffrage.WITNESS and node.role is Role.FOLLOWER:
        return RaftRole.WITNESS
    return _ROLES[node.role]


def _database(notice: MemberNotice) -> DatabaseStatus:
    return _shown(
        DatabaseStatus,
        notice,
        version=notice.server_version,
        password_rules=None if notice.hardening is None else password_rules(notice.hardening),
        data=notice.soundness.name.lower(),
        concerns=tuple(
            ConcernStatus(name=str(each.table or ""), cause=each.cause, kept=each.is_kept)
            for each in notice.concerns
            if each.cause in INCOMPLETE | UNEXPLAINED
        ),
    )


def _shown[Model: Shown](model: type[Model], source: Struct, **derived: object) -> Model:
    """Return a model with the derived values, and otherwise the source's fields of the same names."""
    return model.model_validate(asdict(source) | derived, from_attributes=True)


def _misses_commits(notice: MemberNotice) -> bool:
    """Return whether a member cannot learn of new commits: it has no leader, or cannot write its log."""
    return notice.leader == "" or bool(notice.host.log_problem)


def _applied(notice: MemberNotice, committed_elsewhere: int, *, fresh: bool = True) -> AppliedStatus:
    """Return a member's applied position and replication lag.

    Args:
        notice: the status that the member has published.
        committed_elsewhere: the sequence that other members have committed, if this member cannot know it;
            otherwise 0.
        fresh: whether the notice is recent.
    """
    lag_seconds = 0.0 if notice.writable else notice.lag_seconds
    knows = fresh and committed_elsewhere <= notice.committed_sequence
    committed = max(notice.committed_sequence, committed_elsewhere)
    return AppliedStatus(
        sequence=notice.applied_sequence,
        index=notice.applied_index,
        lag_groups=max(0, committed - notice.applied_sequence),
        lag_seconds=_rounded(lag_seconds) if knows else None,
        settled_index=notice.settled_index,
    )


def _resident_bytes() -> int:
    fields = Path("/proc/self/statm").read_text(encoding="ascii").split()
    return int(fields[1]) * _PAGE_BYTES
