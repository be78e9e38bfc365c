"""These checks examine the cluster's members, votes, leadership and commits."""

import itertools
from collections.abc import Iterator

from wolfscale.api.dashboard_models import Finding
from wolfscale.api.findings.seen import RECENT_SECONDS, Seen
from wolfscale.api.findings.wording import duration, error, info, names, warning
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
        yield error(
            f"{seen.status.name} was replaced, and serves no clients: {seen.status.replaced}",
            "point clients at the new cluster. If you need the commits that only this node has, run "
            "`wolfscale backup` here. Then empty the node and let it join again, as docs/second-site.md "
            "describes",
        )


def joining(seen: Seen) -> Iterator[Finding]:
    """Report that this node does not belong to a cluster yet."""
    if seen.status.role is RaftRole.JOINING:
        because = f": {seen.status.joining}" if seen.status.joining else ""
        yield warning(
            f"{seen.status.name} is not a member of a cluster yet{because}",
            "wait while it asks its peers to let it join. If this lasts, check [cluster] peers and the "
            "secret in its configuration, and read the node's messages",
        )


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
        name, followers = seen.status.name, [one.name for one in seen.alive if one.leader == leader.id]
        yield error(
            f"{name} does not hear from {leader.name}, which leads {names(followers)}, so only "
            f"the clients of {name} cannot write",
            f"send these clients to another member, and repair the network between {name} and {leader.name}. "
            "Each must reach the other's peer port",
        )
    elif cluster.alive_voters < needed:
        yield error(
            f"there is no leader, so nothing can be written: {_voters_up(cluster)}, and an election needs "
            f"{needed}",
            f"start {seen.missing_voters}, or repair the network between the members. If a majority of the "
            "machines is lost for good, see Disasters in docs/troubleshooting.md",
        )
    else:
        yield error(
            "no leader is known, so writes wait for an election",
            "an election takes a second or two. If this lasts, check that the members reach each other's "
            "peer ports",
        )


def leader_takes_no_writes(seen: Seen) -> Iterator[Finding]:
    """Report a leader whose MariaDB is not writable."""
    leader = seen.status.leader
    if leader is None or seen.cluster.writable:
        return
    member = next((member for member in seen.status.members if member.id == leader.id), None)
    state = member.database.state if member is not None and member.alive else None
    if member is not None and member.alive and member.database.needs_version:
        return  # `databases.outdated_servers` reports it
    if state is None:
        yield error(
            f"{leader.name} leads, but is not responding", "wait: the other voters elect a new leader"
        )
    elif state in _TRANSIENT_STATES or state is DatabaseState.REPLICA:
        what = "becoming ready" if state is DatabaseState.REPLICA else state.value
        yield warning(
            f"{leader.name} leads, but its MariaDB is still {what}, so writes wait",
            "wait until its MariaDB has applied the log, which normally takes a few seconds at most",
        )
    elif state is DatabaseState.NONE:
        yield warning(
            f"{leader.name} leads, but is a witness, so writes wait",
            "start any voter that is down. The witness transfers leadership as soon as a voter with a "
            "MariaDB has caught up",
        )
    else:
        yield error(
            f"{leader.name} leads, but its MariaDB is in state '{state.value}', so nothing can be written",
            f"start any voter that is down, since {leader.name} transfers leadership to one whose MariaDB "
            f"serves. Otherwise remove what keeps MariaDB on {leader.name} from serving",
        )


def members_cut_apart(seen: Seen) -> Iterator[Finding]:
    """Report each pair of running members of which one or both cannot reach the other."""
    for one, other in itertools.combinations(seen.status.members, 2):
        if other.id in one.cannot_reach and one.id in other.cannot_reach:
            yield warning(
                f"{one.name} and {other.name} are up, but cannot reach each other",
                f"repair the network between {one.address} and {other.address}. While one of the two leads, "
                "the other does not get the log",
            )
            continue
        for source, target in ((one, other), (other, one)):
            # `members_unreachable` reports this node's own failures, with their reason.
            if target.id in source.cannot_reach and not (source.id == seen.status.id and target.alive):
                yield warning(
                    f"{source.name} is up, but its connections to {target.name} fail",
                    f"check the firewalls and routes, so that {source.name} can connect to {target.address}",
                )


def members_down(seen: Seen) -> Iterator[Finding]:
    """Report each member that this node does not hear from."""
    # Without a majority the membership cannot be changed.
    can_change = spare_voters(seen.cluster) >= 0
    for member in seen.status.members:
        if not member.alive:
            silence = "" if member.silent_seconds is None else f" for {duration(member.silent_seconds)}"
            because = f": {member.unreachable}" if member.unreachable else ""
            yield warning(
                f"{member.name} ({member.address}) has not been heard from{silence}{because}",
                f"start WolfScale on {member.name}, or repair the network to it"
                + (
                    ". If its machine is lost for good, start a new node with the same id, or run "
                    f"`wolfscale remove {member.name}`"
                    if can_change
                    else ""
                ),
            )


def members_unreachable(seen: Seen) -> Iterator[Finding]:
    """Report each member that reaches this node but cannot be reached, as with a closed peer port."""
    for member in seen.alive:
        if member.unreachable:
            leads = seen.status.role is RaftRole.LEADER
            yield warning(
                f"{seen.status.name} cannot reach {member.name} ({member.address}): {member.unreachable}"
                + (f". So {member.name} does not get the log, and acknowledges no commit" if leads else ""),
                f"repair the network to {member.name}, which is running. The other machines must be able to "
                "connect to its peer port, at the advertise_address in its configuration",
            )


def members_without_leader(seen: Seen) -> Iterator[Finding]:
    """Report each running member that does not hear from the leader."""
    leader = seen.status.leader
    for member in seen.alive:
        if leader is None or member.id == leader.id:
            continue  # the leader's own report may date from before its election
        if member.leader == "" and not member.unreachable:
            yield warning(
                f"{member.name} does not hear from the leader {leader.name}, so it does not get the log, and "
                "its clients cannot write",
                f"repair the network between {member.name} and {leader.name}. Each must reach the other's "
                "peer port",
            )


def no_margin(seen: Seen) -> Iterator[Finding]:
    """Report that the loss of one more voter would stop all writes."""
    cluster = seen.cluster
    if cluster.leader is None or cluster.voters < 3 or spare_voters(cluster) > 0:
        return
    blocked = names([member.name for member in blocked_voters(seen.status)])
    # A leader that has just lost its majority is still known for an election timeout.
    margin = (
        "the cluster has a majority, but would stop taking writes if another voter failed"
        if spare_voters(cluster) == 0
        else "the leader lacks a majority, so commits wait"
    )
    steps = {"start": seen.missing_voters, "repair the disk or the network of": blocked}
    yield warning(
        f"{margin}: {_voters_up(cluster)}"
        + (f", but {blocked} cannot acknowledge commits" if blocked else ""),
        ", and ".join(f"{step} {members}" for step, members in steps.items() if members)
        + ". Stop no other voter until then",
    )


def _voters_up(cluster: ClusterStatus) -> str:
    return (
        f"{cluster.alive_voters} of {cluster.voters} voters {'is' if cluster.alive_voters == 1 else 'are'} up"
    )


def few_or_even_voters(seen: Seen) -> Iterator[Finding]:
    """Report a single voter, or an even number of voters, which tolerates no more failures than one fewer."""
    voters = seen.cluster.voters
    if voters == 1:
        yield info(
            "the cluster has only one voter, so it cannot fail over, and depends on that machine's disk",
            "start two more nodes with this one in their [cluster] peers. They join and clone the data",
        )
    elif voters and voters % 2 == 0:
        tolerated = counted(voters // 2 - 1, "failure") if voters > 2 else "no failure"
        yield info(
            f"the cluster tolerates {tolerated} with {voters} voters, just as it would with {voters - 1}",
            "add one more voter. A witness (witness = true in [node]) is enough, and needs no MariaDB",
        )


def unstable_leadership(seen: Seen) -> Iterator[Finding]:
    """Report that the leader has changed often in the last minutes."""
    changes = [
        event
        for event in seen.events
        if event.text == "leader elected" and event.time > seen.now - RECENT_SECONDS
    ]
    if len(changes) >= UNSTABLE_CHANGES:
        yield warning(
            f"leadership changed {len(changes)} times within {duration(RECENT_SECONDS)}",
            "writes pause at each change. Unless these were switchovers, check the members' load, disks and "
            "network. On slow machines, raise election_timeout_ms in [cluster]",
        )


def slow_commits(seen: Seen) -> Iterator[Finding]:
    """Report that commits were slow in most of the recent seconds."""
    recent = [value for value in seen.history.series.commit_p50_ms[-2 * SLOW_SAMPLES :] if value is not None]
    slow = [value for value in recent if value > SLOW_COMMIT_MS]
    if len(recent) >= SLOW_SAMPLES // 3 and 2 * len(slow) > len(recent):
        yield warning(
            f"commits are slow, and take about {sorted(slow)[len(slow) // 2]:.0f} ms",
            "each commit waits for the disks of a majority, and for the network. Check the metric "
            "wolfscale_wal_fsync_seconds, the round trips between the machines, and their load",
        )
