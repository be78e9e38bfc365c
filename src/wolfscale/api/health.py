"""These pure functions derive a load balancer's health check and a cluster summary from a node's status."""

from dataclasses import dataclass
from enum import StrEnum
from http import HTTPStatus

from wolfscale.api.models import (
    AppliedStatus,
    ClusterNode,
    ClusterNodes,
    ClusterStatus,
    DatabaseState,
    DatabaseStatus,
    HealthStatus,
    MemberStatus,
    NodeStatus,
    RaftRole,
)

MAX_LAG_SECONDS = 10.0
"""A replica that lags by more than this does not serve fresh reads."""

MIN_PREFERRED_FOLLOWERS = 2
"""A single follower that took all clients would be as busy as the leader that it is to relieve."""

_CHANGING_ROLE = frozenset({DatabaseState.PROMOTING, DatabaseState.DEMOTING})
_RUNNING = frozenset({DatabaseState.REPLICA, DatabaseState.PRIMARY, *_CHANGING_ROLE})
_NO_VOTE = frozenset({RaftRole.LEARNER, RaftRole.WITNESS, RaftRole.JOINING})
_NO_LEADER = "this node knows no leader"
_NO_SESSIONS = "proxy cannot open sessions on the leader"
_REPLACED = "a takeover has replaced this cluster"
_LEADS_UNREADY = "this node is the leader, and its MariaDB does not accept writes yet"


class WantedRole(StrEnum):
    """A health check can require the node to have one of these roles."""

    ANY = "any"
    LEADER = "leader"
    REPLICA = "replica"
    MEMBER = "member"
    """A `member` health check needs only a known leader and a running MariaDB, not writes or fresh reads.

    Only a leader that is the sole voter must take writes too.
    """


class Preference(StrEnum):
    """A health check can say which of the healthy nodes are to get new clients."""

    ANY = "any"
    FOLLOWERS = "followers"


@dataclass(frozen=True, slots=True, kw_only=True)
class RecentPast:
    """These facts from the last seconds keep a health check's result from flapping.

    Attributes:
        had_writes: the ids of the members through which clients could write a moment ago. Their statements
            wait for the next leader, so a change of leader is no reason to send clients elsewhere.
        catching_up: the ids of the members that lagged too far and have not caught up enough yet.
    """

    had_writes: frozenset[str] = frozenset()
    catching_up: frozenset[str] = frozenset()


def health(
    status: NodeStatus, wanted: WantedRole = WantedRole.ANY, past: RecentPast = RecentPast()
) -> HealthStatus:
    """Return whether a client gets writes and fresh reads at this node, in the wanted role."""
    reason = (
        _why_not(status, wanted, past)
        or _why_not_as(status, wanted)
        or _why_not_started(status, past)
        or _why_avoided(_member(status, status.id), status, wanted, past)
    )
    return HealthStatus(
        healthy=not reason, reason=reason, name=status.name, role=status.role, writable=status.writable
    )


def balancer_status(
    status: NodeStatus, wanted: WantedRole, prefer: Preference, past: RecentPast = RecentPast()
) -> HTTPStatus:
    """Return 200 if a node is to get new clients, 404 if it is only to keep its sessions, and else 503.

    Lag and a slow change of leader can affect all followers at once, so they are no reason to end sessions.
    """
    if health(status, wanted, past).healthy:
        is_spared = prefer is Preference.FOLLOWERS and _leaves_clients_to_followers(status, past)
        return HTTPStatus.NOT_FOUND if is_spared or _is_stopping(status) else HTTPStatus.OK
    # The sessions of a node that stops finish on the leader if its own MariaDB has ceased to serve, as the
    # last old server does when it has left the leadership to an upgraded one.
    lacks_server = not _is_stopping(status) and _why_no_database(status.database)
    is_lost = _why_no_member(status, past) or lacks_server or status.reads_unconfirmed or _why_cut_off(status)
    return HTTPStatus.SERVICE_UNAVAILABLE if is_lost else HTTPStatus.NOT_FOUND


def _leaves_clients_to_followers(status: NodeStatus, past: RecentPast) -> bool:
    """Return whether this node leads, and enough healthy followers can take new clients in its place.

    Members without a vote do not count, since they are often at another site.
    """
    followers = sum(
        member.id != status.id and member.suffrage == "voter" and _serves_well(member, status, past)
        for member in status.members
    )
    return status.role is RaftRole.LEADER and followers >= MIN_PREFERRED_FOLLOWERS


def _why_no_member(status: NodeStatus, past: RecentPast) -> str:
    if status.replaced:
        return _REPLACED
    if status.role in _NO_VOTE:
        waits = f": {status.joining}" if status.joining else ""
        return f"this node is {_described(status.role)}{waits}"
    return _NO_LEADER if status.leader is None and status.id not in past.had_writes else ""


def _why_not(status: NodeStatus, wanted: WantedRole, past: RecentPast) -> str:
    reason = _why_no_member(status, past) or _why_no_database(status.database)
    if reason or wanted is WantedRole.MEMBER:
        return reason
    if _is_stopping(status):
        return "this node is stopping"
    if status.id not in past.had_writes and (reason := _why_no_writes(status)):
        return reason
    if status.reads_unconfirmed:
        return _why_no_writes(status) or "no leader confirms this node's reads"
    if wanted is WantedRole.REPLICA and not _has_fresh_follower(status, past):
        # All followers may be applying one long statement, which would empty a followers-only pool.
        return ""
    return _why_stale(status.id, status.applied, past)


def _why_avoided(
    member: MemberStatus | None, seen_by: NodeStatus, wanted: WantedRole, past: RecentPast
) -> str:
    """Return why a slow member should get no new clients, or "" if no other member can take them.

    Members with and without a vote do not stand in for each other, since they are often at different sites.
    """
    if member is None or not member.slow or wanted not in {WantedRole.ANY, WantedRole.REPLICA}:
        return ""
    has_substitute = any(
        other.suffrage == member.suffrage
        and (wanted is WantedRole.ANY or member_role(other, seen_by) is RaftRole.FOLLOWER)
        and _serves_well(other, seen_by, past)
        for other in seen_by.members
    )
    return f"its {member.slow} has lately been far slower than the others'" if has_substitute else ""


def _serves_well(member: MemberStatus, seen_by: NodeStatus, past: RecentPast) -> bool:
    return not member.slow and not _why_not_member(member, seen_by, past)


def _is_stopping(status: NodeStatus) -> bool:
    own = _member(status, status.id)
    return own is not None and own.stopping


def _why_cut_off(status: NodeStatus) -> str:
    if status.leader is None:
        return _NO_LEADER
    if status.log.problem:
        return f"this node cannot write its log: {status.log.problem}"
    if status.role is not RaftRole.LEADER:
        name, leader = status.leader.name, _member(status, status.leader.id)
        if leader is not None and leader.unreachable:
            return f"this node cannot reach the leader {name}: {leader.unreachable}"
        if leader is None or not leader.alive:
            return f"this node has not heard from the leader {name} lately"
    own = _member(status, status.id)
    return f"this node's {_NO_SESSIONS}: {own.host.proxy_problem}" if own and own.host.proxy_problem else ""


def _why_no_writes(status: NodeStatus) -> str:
    if (reason := _why_cut_off(status)) or status.leader is None:
        return reason
    if status.role is RaftRole.LEADER:
        state = status.database.state.value
        return "" if status.writable else f"{_LEADS_UNREADY} (state {state!r})"
    leader = _member(status, status.leader.id)
    return "" if leader and leader.writable else f"the leader {status.leader.name} does not accept writes yet"


def why_no_writes_through(member: MemberStatus, seen_by: NodeStatus) -> str:
    """Return why a member's clients cannot write now, as far as a node knows, or "" if they can."""
    if member.id == seen_by.id:
        return _why_no_writes(seen_by)
    if member.leader == "":
        return "it knows no leader"
    if member.host.log_problem:
        return f"it cannot write its log: {member.host.log_problem}"
    if member.host.proxy_problem:
        return f"its {_NO_SESSIONS}: {member.host.proxy_problem}"
    leader = _member(seen_by, member.leader)
    if leader is not None and leader.alive and not leader.writable:
        return f"its leader {leader.name} does not accept writes yet"
    return ""


def _member(status: NodeStatus, id: str | None) -> MemberStatus | None:
    return next((member for member in status.members if member.id == id), None)


def _why_stale(id: str, applied: AppliedStatus, past: RecentPast) -> str:
    lag = applied.lag_seconds or 0.0
    return f"MariaDB is {lag:.0f} s behind" if lag > MAX_LAG_SECONDS or id in past.catching_up else ""


def _has_fresh_follower(status: NodeStatus, past: RecentPast) -> bool:
    return any(
        member_role(member, status) is RaftRole.FOLLOWER and not _why_not_member(member, status, past)
        for member in status.members
    )


def _described(role: RaftRole) -> str:
    return role.value if role is RaftRole.JOINING else f"a {role.value}"


def _why_no_database(database: DatabaseStatus) -> str:
    if database.state in _RUNNING:
        return ""
    detail = f": {database.reason}" if database.reason else ""
    return f"MariaDB is in state {database.state.value!r}{detail}"


def _why_not_as(status: NodeStatus, wanted: WantedRole) -> str:
    if wanted is WantedRole.LEADER and not (status.role is RaftRole.LEADER and status.writable):
        return (
            f"the leader is {status.leader.name if status.leader else 'unknown'}"
            if (status.role is not RaftRole.LEADER)
            else _LEADS_UNREADY
        )
    if wanted is WantedRole.REPLICA and status.role is RaftRole.LEADER:
        return "this node is the leader"
    return ""


def _why_not_started(status: NodeStatus, past: RecentPast) -> str:
    """Return why a sole voter is not healthy before it takes writes, or "" for any other node.

    The MariaDB of a new cluster's first node runs before it has the configured database and account.
    """
    if status.role is not RaftRole.LEADER or status.writable or status.id in past.had_writes:
        return ""
    is_alone = all(member.id == status.id or member.suffrage != "voter" for member in status.members)
    return _LEADS_UNREADY if is_alone and not _is_stopping(status) else ""


def cluster_summary(status: NodeStatus) -> ClusterStatus:
    """Summarize the cluster as this node sees it."""
    voters = [member for member in status.members if member.suffrage in {"voter", "witness"}]
    return ClusterStatus(
        seen_by=status.name,
        term=status.term,
        leader=status.leader,
        writable=any(takes_writes(member, status) for member in status.members),
        voters=len(voters),
        alive_voters=sum(member.alive for member in voters),
        blocked_voters=len(blocked_voters(status)),
        commit_index=status.log.commit_index,
        members=status.members,
    )


def cluster_nodes(status: NodeStatus, past: RecentPast = RecentPast()) -> ClusterNodes:
    """List the members with their roles and health, as this node sees them."""
    nodes = tuple(_node(member, status, past) for member in status.members)
    return ClusterNodes(seen_by=status.name, nodes=nodes)


def _node(member: MemberStatus, seen_by: NodeStatus, past: RecentPast) -> ClusterNode:
    reason = _why_not_member(member, seen_by, past) or _why_avoided(member, seen_by, WantedRole.ANY, past)
    return ClusterNode(
        id=member.id,
        name=member.name,
        number=member.number,
        role=member_role(member, seen_by),
        alive=member.alive,
        healthy=not reason,
        reason=reason,
        writable=takes_writes(member, seen_by),
        state=member.database.state,
        lag_groups=member.applied.lag_groups,
        lag_seconds=member.applied.lag_seconds,
        mysql_address=member.mysql_address,
        api_url=member.api_url,
        peer_address=member.address,
    )


def member_role(member: MemberStatus, seen_by: NodeStatus) -> RaftRole:
    """Return a member's Raft role, as far as a node knows."""
    if member.id == seen_by.id:
        return seen_by.role
    if seen_by.leader is not None and member.id == seen_by.leader.id:
        return RaftRole.LEADER
    if member.suffrage == "learner" and not member.wants_vote:
        # A member that is meant to have no vote is shown as a follower, since it awaits no promotion.
        return RaftRole.FOLLOWER
    return _ROLE_BY_SUFFRAGE.get(member.suffrage, RaftRole.FOLLOWER)


def is_current(member: MemberStatus, seen_by: NodeStatus) -> bool:
    """Return whether a member's last report of its MariaDB still holds, as far as a node knows."""
    # A frozen leader counts as alive for some seconds after another has taken its place.
    is_primary = member.database.state is DatabaseState.PRIMARY
    is_former_primary = is_primary and member_role(member, seen_by) is not RaftRole.LEADER
    return member.id == seen_by.id or (member.alive and not is_former_primary)


def takes_writes(member: MemberStatus, seen_by: NodeStatus) -> bool:
    """Return whether a member reports that it takes writes, and is neither lost nor replaced."""
    return member.writable and member.alive and (seen_by.leader is None or seen_by.leader.id == member.id)


_ROLE_BY_SUFFRAGE = {"learner": RaftRole.LEARNER, "witness": RaftRole.WITNESS}


def _why_not_member(member: MemberStatus, seen_by: NodeStatus, past: RecentPast) -> str:
    if member.id == seen_by.id:
        return _why_not(seen_by, WantedRole.ANY, past)
    if seen_by.replaced:
        return _REPLACED
    if not member.alive:
        return f"{seen_by.name} has not heard from it lately"
    if member.stopping:
        return "it is stopping"
    if (role := member_role(member, seen_by)) in _NO_VOTE:
        return f"it is {_described(role)}"
    return (
        _why_no_database(member.database)
        or ("" if member.id in past.had_writes else why_no_writes_through(member, seen_by))
        or _why_stale(member.id, member.applied, past)
    )


def can_acknowledge(member: MemberStatus, leader: MemberStatus | None = None) -> bool:
    """Return whether a member can store an entry, and tell a given leader so."""
    is_cut_off = leader is not None and (leader.id in member.cannot_reach or member.id in leader.cannot_reach)
    return member.alive and not member.host.log_problem and not is_cut_off


def blocked_voters(status: NodeStatus) -> list[MemberStatus]:
    """Return the voters and witnesses that are up, but cannot acknowledge a commit."""
    leader = _member(status, status.leader.id) if status.leader else None
    voters = (member for member in status.members if member.alive and member.suffrage != "learner")
    return [member for member in voters if not can_acknowledge(member, leader)]


def spare_voters(cluster: ClusterStatus) -> int:
    """Return how many more voters may fail before the majority is lost; negative if it is lost already."""
    return cluster.alive_voters - cluster.blocked_voters - (cluster.voters // 2 + 1)
