"""These checks examine the cluster's members, votes, leadership and commits."""

import itertools
from collections.abc import Iterator

from wolfscale.api.dashboard_models import Finding
from wolfscale.api.findings.seen import RECENT_SECONDS, Seen
from wolfscale.api.findings.wording import duration, error, info, names, warning
from wolfscale.api.health import blocked_voters, spare_voters
from wolfscale.api.models import DatabaseState, RaftRole

SLOW_COMMIT_MS = 250.0
SLOW_SAMPLES = 30
UNSTABLE_CHANGES = 4

_TRANSIENT_STATES = frozenset({DatabaseState.RECOVERING, DatabaseState.PROMOTING, DatabaseState.DEMOTING})


def replaced(seen: Seen) -> Iterator[Finding]:
    """Report that a takeover has left this node out."""
    if seen.status.replaced:
        yield error(
            f"{seen.status.name} was replaced, and serves no clients: {seen.status.replaced}",
            "point clients at the new cluster. Run `wolfscale backup` here if you need the lost commits; "
            "then empty this node and let it join: see docs/second-site.md, When old members return",
        )


def joining(seen: Seen) -> Iterator[Finding]:
    """Report that this node does not belong to a cluster yet."""
    if seen.status.role is RaftRole.JOINING:
        because = f": {seen.status.joining}" if seen.status.joining else ""
        yield warning(
            f"{seen.status.name} is not a member of a cluster yet{because}",
            "wait while it asks its peers; if this lasts, check [cluster] peers and the secret in its "
            "configuration, and its log for the reason",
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
            f"{name} does not hear from {leader.name}, which leads {names(followers)}: "
            f"clients of {name} cannot write, others can",
            f"mend the network between {name} and {leader.name}: each must reach the other's peer port; let "
            "clients connect to another member until then",
        )
    elif cluster.alive_voters < needed:
        yield error(
            f"no leader: {cluster.alive_voters} of {cluster.voters} voters are up, {needed} are needed; "
            "nothing can be written",
            f"start {seen.missing_voters}, or mend the network between the members; when their machines are "
            "lost for good, see docs/troubleshooting.md, Disasters",
        )
    else:
        yield error(
            "no leader is known; nothing can be written",
            "an election takes a second or two; if this lasts, check that the members reach each other's "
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
        yield error(f"{leader.name} leads, but is not heard from", "an election follows by itself; wait")
    elif state in _TRANSIENT_STATES or state is DatabaseState.REPLICA:
        what = "is becoming ready" if state is DatabaseState.REPLICA else f"is {state.value}"
        yield warning(
            f"{leader.name} leads, and its MariaDB {what}: writes wait",
            "wait; it takes writes once its MariaDB has applied the log, seconds after a failover",
        )
    elif state is DatabaseState.NONE:
        yield warning(
            f"{leader.name} leads and is a witness: writes wait",
            "it hands leadership on as soon as a member with a MariaDB has caught up; start one that is down",
        )
    else:
        yield error(
            f"{leader.name} leads, but its MariaDB is {state.value}: nothing can be written",
            "it hands leadership to a member whose MariaDB serves; start one, or mend this one (its finding "
            "says how)",
        )


def members_cut_apart(seen: Seen) -> Iterator[Finding]:
    """Report each pair of running members of which one or both cannot reach the other."""
    for one, other in itertools.combinations(seen.status.members, 2):
        if other.id in one.cannot_reach and one.id in other.cannot_reach:
            yield warning(
                f"{one.name} and {other.name} are up, but cannot reach each other",
                f"mend the network between {one.address} and {other.address}; while one of the two leads, "
                "the other does not get the log",
            )
            continue
        for source, target in ((one, other), (other, one)):
            # `members_unreachable` reports this node's own failures, with their reason.
            if target.id in source.cannot_reach and not (source.id == seen.status.id and target.alive):
                yield warning(
                    f"{source.name} is up, but its connections to {target.name} fail",
                    f"let the machine of {source.name} connect to {target.address}: check the firewalls and "
                    "the routes between the two",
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
                f"start WolfScale on {member.name}, or mend the network to it"
                + (
                    "; when its machine is lost for good, start a new node under the same id, or "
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
                + ("; it does not get the log, and no commit can count on it" if leads else ""),
                f"{member.name} is up: mend the network between the two; the other machines must be able to "
                "connect to its peer port, under the advertise_address in its configuration",
            )


def members_without_leader(seen: Seen) -> Iterator[Finding]:
    """Report each running member that does not hear from the leader."""
    leader = seen.status.leader
    for member in seen.alive:
        if leader is None or member.id == leader.id:
            continue  # the leader's own report may date from before its election
        if member.leader == "" and not member.unreachable:
            yield warning(
                f"{member.name} does not hear from {leader.name}, which leads: it does not get the log, and "
                "its clients cannot write",
                f"mend the network between {member.name} and {leader.name}: each must reach the other's peer "
                "port",
            )


def no_margin(seen: Seen) -> Iterator[Finding]:
    """Report that the loss of one more voter would stop all writes."""
    cluster = seen.cluster
    if cluster.leader is None or cluster.voters < 3 or spare_voters(cluster) > 0:
        return
    blocked = names([member.name for member in blocked_voters(seen.status)])
    steps = {"start": seen.missing_voters, "mend the disk or the network of": blocked}
    yield warning(
        f"one more voter lost and nothing can be written: {cluster.alive_voters} of {cluster.voters} are up"
        + (f", but {blocked} cannot acknowledge commits" if blocked else ""),
        "; ".join(f"{step} {members}" for step, members in steps.items() if members),
    )


def few_or_even_voters(seen: Seen) -> Iterator[Finding]:
    """Report a single voter, or an even number of voters, which tolerates no more failures than one fewer."""
    voters = seen.cluster.voters
    if voters == 1:
        yield info(
            "one voter holds everything: the data is lost if its machine is",
            "start two more nodes with this one in their [cluster] peers; they join and copy the data",
        )
    elif voters and voters % 2 == 0:
        tolerated = voters // 2 - 1
        yield info(
            f"{voters} voters survive the loss of {tolerated or 'none'}, the same as {voters - 1} would",
            "add one more node; a witness (witness = true) is enough, it needs no MariaDB",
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
            "look at load, disks and network of the members; on slow machines raise election_timeout_ms in "
            "[cluster]",
        )


def slow_commits(seen: Seen) -> Iterator[Finding]:
    """Report that commits were slow in most of the recent seconds."""
    recent = [value for value in seen.history.series.commit_p50_ms[-2 * SLOW_SAMPLES :] if value is not None]
    slow = [value for value in recent if value > SLOW_COMMIT_MS]
    if len(recent) >= SLOW_SAMPLES // 3 and 2 * len(slow) > len(recent):
        yield warning(
            f"commits take {sorted(slow)[len(slow) // 2]:.0f} ms or so",
            "each waits for the disks of a majority and the network between: look at fsync times "
            "(wolfscale_wal_fsync_seconds) and at the machines' load",
        )
