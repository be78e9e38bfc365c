"""These checks examine the cluster's members, votes, leadership and commits."""

import itertools
from collections.abc import Iterator

from wolfscale.api.dashboard_models import Finding
from wolfscale.api.findings.seen import RECENT_SECONDS, Seen
from wolfscale.api.findings.texts.cluster import Members, NoWrites
from wolfscale.api.findings.texts.machines import Machines
from wolfscale.api.findings.wording import duration, names
from wolfscale.api.health import blocked_voters, spare_voters
from wolfscale.api.models import ClusterStatus, DatabaseState, RaftRole
from wolfscale.common.reports.wording import counted

SLOW_COMMIT_MS = 250.0
SLOW_SAMPLES = 30
UNSTABLE_CHANGES = 4

_TRANSIENT_STATES = frozenset({DatabaseState.RECOVERING, DatabaseState.PROMOTING, DatabaseState.DEMOTING})


def replaced(seen: Seen) -> Iterator[Finding]:
    """Report that a takeover has left this node out."""
    if seen.status.replaced:
        yield Members.REPLACED.finding(node=seen.status.name, reason=seen.status.replaced)


def joining(seen: Seen) -> Iterator[Finding]:
    """Report that this node does not belong to a cluster yet."""
    if seen.status.role is RaftRole.JOINING:
        because = f": {seen.status.joining}" if seen.status.joining else ""
        yield Members.JOINING.finding(node=seen.status.name, more=because)


def no_leader(seen: Seen) -> Iterator[Finding]:
    """Report that the cluster has no leader, or that this node knows none."""
    cluster = seen.cluster
    if seen.status.leader is not None or seen.status.role is RaftRole.JOINING:
        return
    needed = cluster.voters // 2 + 1
    # Look for a leader that only others know; a leader that this node also hears was just elected.
    led_by = {member.leader for member in seen.alive}
    leader = next(
        (member for member in seen.status.members if member.id in led_by and not member.alive), None
    )
    if leader is not None:
        followers = [one.name for one in seen.alive if one.leader == leader.id]
        yield NoWrites.CUT_OFF.finding(node=seen.status.name, leader=leader.name, followers=names(followers))
    elif cluster.alive_voters < needed:
        yield NoWrites.NO_MAJORITY.finding(
            voters_up=_voters_up(cluster), majority=needed, nodes=seen.missing_voters
        )
    else:
        yield NoWrites.ELECTION.finding()


def leader_takes_no_writes(seen: Seen) -> Iterator[Finding]:
    """Report a leader whose MariaDB is not writable."""
    leader = seen.status.leader
    if leader is None:
        return
    member = next((member for member in seen.status.members if member.id == leader.id), None)
    state = member.database.state if member is not None and member.alive else None
    # A member still reports that it is writable for a moment after its server has died.
    if seen.cluster.writable and state is DatabaseState.PRIMARY:
        return
    if member is not None and member.alive and member.database.needs_version:
        return  # `databases.outdated_servers` reports it
    if state is None:
        yield NoWrites.LEADER_NOT_RESPONDING.finding(leader=leader.name)
    elif state in _TRANSIENT_STATES or state is DatabaseState.REPLICA:
        what = "becoming ready" if state is DatabaseState.REPLICA else state.value
        yield NoWrites.LEADER_NOT_READY.finding(leader=leader.name, state=what)
    elif state is DatabaseState.NONE:
        yield NoWrites.WITNESS_LEADS.finding(leader=leader.name)
    else:
        yield NoWrites.LEADER_NOT_SERVING.finding(leader=leader.name, state=state.value)


def members_cut_apart(seen: Seen) -> Iterator[Finding]:
    """Report each pair of running members of which one or both cannot reach the other."""
    for one, other in itertools.combinations(seen.status.members, 2):
        if other.id in one.cannot_reach and one.id in other.cannot_reach:
            yield Members.CUT_APART.finding(
                node=one.name, other=other.name, address=one.address, other_address=other.address
            )
            continue
        for source, target in ((one, other), (other, one)):
            # `members_unreachable` reports this node's own failures, with their reason.
            if target.id in source.cannot_reach and not (source.id == seen.status.id and target.alive):
                yield Members.CUT_ONE_WAY.finding(node=source.name, other=target.name, address=target.address)


def members_down(seen: Seen) -> Iterator[Finding]:
    """Report each member that this node does not hear from."""
    # Without a majority the membership cannot be changed.
    alert = Members.DOWN if spare_voters(seen.cluster) >= 0 else Members.DOWN_WITHOUT_MAJORITY
    for member in seen.status.members:
        if not member.alive:
            silence = "" if member.silent_seconds is None else f" for {duration(member.silent_seconds)}"
            because = f": {member.unreachable}" if member.unreachable else ""
            yield alert.finding(node=member.name, address=member.address, more=silence + because)


def members_unreachable(seen: Seen) -> Iterator[Finding]:
    """Report each member that reaches this node but cannot be reached, as with a closed peer port."""
    for member in seen.alive:
        if member.unreachable:
            leads = seen.status.role is RaftRole.LEADER
            effect = f". So {member.name} does not get the log, and acknowledges no commit"
            yield Members.UNREACHABLE.finding(
                node=seen.status.name,
                other=member.name,
                address=member.address,
                reason=member.unreachable,
                more=effect if leads else "",
            )


def members_without_leader(seen: Seen) -> Iterator[Finding]:
    """Report each running member that does not hear from the leader."""
    leader = seen.status.leader
    for member in seen.alive:
        if leader is None or member.id == leader.id:
            continue  # the leader's own report may date from before its election
        if member.leader == "" and not member.unreachable:
            yield Members.WITHOUT_LEADER.finding(node=member.name, leader=leader.name)


def proxies_without_leader(seen: Seen) -> Iterator[Finding]:
    """Report each running member whose proxy cannot open sessions on a leader that takes writes."""
    for member in seen.alive if seen.cluster.writable else ():
        if member.host.proxy_problem:
            yield Members.NO_SESSIONS.finding(node=member.name, reason=member.host.proxy_problem)


def no_margin(seen: Seen) -> Iterator[Finding]:
    """Report that the loss of one more voter would stop all writes."""
    cluster = seen.cluster
    if cluster.leader is None or cluster.voters < 3 or spare_voters(cluster) > 0:
        return
    blocked = names([member.name for member in blocked_voters(seen.status)])
    # A leader that has just lost its majority is still known for an election timeout.
    alert = Members.NO_MARGIN if spare_voters(cluster) == 0 else Members.COMMITS_WAIT
    steps = {"start": seen.missing_voters, "repair the disk or the network of": blocked}
    yield alert.finding(
        voters_up=_voters_up(cluster),
        more=f", but {blocked} cannot acknowledge commits" if blocked else "",
        remedy=", and ".join(f"{step} {members}" for step, members in steps.items() if members),
    )


def _voters_up(cluster: ClusterStatus) -> str:
    return (
        f"{cluster.alive_voters} of {cluster.voters} voters {'is' if cluster.alive_voters == 1 else 'are'} up"
    )


def few_or_even_voters(seen: Seen) -> Iterator[Finding]:
    """Report a single voter, or an even number of voters, which tolerates no more failures than one fewer."""
    voters = seen.cluster.voters
    if voters == 1:
        yield Members.ONE_VOTER.finding()
    elif voters and voters % 2 == 0:
        tolerated = counted(voters // 2 - 1, "failure") if voters > 2 else "no failure"
        yield Members.EVEN_VOTERS.finding(failures=tolerated, number=voters, one_fewer=voters - 1)


def unstable_leadership(seen: Seen) -> Iterator[Finding]:
    """Report that the leader has changed often in the last minutes."""
    changes = [
        event
        for event in seen.events
        if event.text == "leader elected" and event.time > seen.now - RECENT_SECONDS
    ]
    if len(changes) >= UNSTABLE_CHANGES:
        yield Members.UNSTABLE.finding(number=len(changes), time=duration(RECENT_SECONDS))


def slow_commits(seen: Seen) -> Iterator[Finding]:
    """Report that commits were slow in most of the recent seconds."""
    recent = [value for value in seen.history.series.commit_p50_ms[-2 * SLOW_SAMPLES :] if value is not None]
    slow = [value for value in recent if value > SLOW_COMMIT_MS]
    if len(recent) >= SLOW_SAMPLES // 3 and 2 * len(slow) > len(recent):
        yield Machines.SLOW_COMMITS.finding(time=f"{sorted(slow)[len(slow) // 2]:.0f}")
