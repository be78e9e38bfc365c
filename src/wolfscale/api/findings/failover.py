"""These checks examine how long a failover would take now, and flow control, which limits that time."""

from collections.abc import Iterator

from wolfscale.api.dashboard_models import Finding
from wolfscale.api.findings.seen import Seen
from wolfscale.api.findings.texts.cluster import Members
from wolfscale.api.findings.texts.databases import Databases
from wolfscale.api.findings.texts.machines import Machines
from wolfscale.api.findings.wording import duration, names, printable
from wolfscale.api.models import NodeStatus
from wolfscale.common.reports.statements import Author

SLOW_FAILOVER_SECONDS = 10.0
MAX_TEXT_CHARACTERS = 120


def no_successor(seen: Seen) -> Iterator[Finding]:
    """Report that no other member could take over as leader."""
    leader, failover = seen.status.leader, seen.status.failover
    if leader is None or failover is None or failover.spare_leaders:
        return
    others = [member for member in seen.status.members if member.id != leader.id]
    has_had_one = any(member.suffrage == "voter" for member in others)
    grows = any(member.suffrage == "learner" and member.wants_vote and member.alive for member in others)
    if not has_had_one and (grows or seen.cluster.voters == 1):
        return  # a single node, or a cluster in bootstrap: `cluster.few_or_even_voters` reports it
    yield Members.NO_SUCCESSOR.finding(leader=leader.name)


def slow_failover(seen: Seen) -> Iterator[Finding]:
    """Report that even the best follower would need a long time to catch up in a failover."""
    failover = seen.status.failover
    if failover is not None and failover.seconds is not None and failover.seconds > SLOW_FAILOVER_SECONDS:
        yield Members.SLOW_FAILOVER.finding(
            time=duration(failover.seconds), node=failover.successor, more=_cause(seen.author)
        )


def delaying_sequence(status: NodeStatus) -> int:
    """Return the GTID sequence number of the commit whose author `slow_failover` would name, or 0."""
    failover = status.failover
    return failover.slowest_sequence if failover and (failover.seconds or 0) > SLOW_FAILOVER_SECONDS else 0


def _cause(author: Author | None) -> str:
    if author is None:
        return ""
    text = author.text[:MAX_TEXT_CHARACTERS] + " ..." * (len(author.text) > MAX_TEXT_CHARACTERS)
    cause = f"; the slowest to apply is a commit of the account {author.user}, digest {author.digest}: {text}"
    # A quoted name may hold characters that would control the operator's terminal.
    return "".join(character if character.isprintable() else " " for character in cause)


def slowed_commits(seen: Seen) -> Iterator[Finding]:
    """Report that flow control is throttling commits."""
    if share := seen.status.flow_control_share:
        yield Databases.FLOW_CONTROL.finding(share=f"{share:.0%}")


def deadly_statement(seen: Seen) -> Iterator[Finding]:
    """Report each statement that may have ended two servers lately."""
    for member in seen.alive:
        for statement in member.host.deadly_statements:
            # 0.7.0: its nodes name no user for an HTTP request.
            client = f"the user {statement.user}" if statement.user else "an HTTP request"
            yield Machines.DEADLY_STATEMENT.finding(
                digest=statement.digest, client=client, node=member.name, statement=statement.text
            )


def doubtful_events(seen: Seen) -> Iterator[Finding]:
    """Report the scheduled events that stay disabled, since a former leader may have run them."""
    for member in seen.alive:
        if events := member.database.doubtful_events:
            yield Members.DOUBTFUL_EVENTS.finding(events=printable(names(list(events))))
