"""The headline sums up a status and its findings, and is never better than any of them (pure)."""

from collections import Counter
from collections.abc import Sequence

from wolfscale.api.dashboard_models import Finding, Headline, Severity, Writes
from wolfscale.api.findings.wording import names
from wolfscale.api.findings.writes import tolerated_failures, why_writes_wait
from wolfscale.api.health import cluster_summary, spare_voters, why_no_writes_through
from wolfscale.api.models import NodeStatus, RaftRole
from wolfscale.common.reports.wording import counted

_NOUNS = {Severity.ERROR: "error", Severity.WARNING: "warning", Severity.INFO: "note"}
"""The dashboard calls the findings of each severity by these nouns; the worst comes first."""


def headline(status: NodeStatus, findings: Sequence[Finding]) -> Headline:
    """Return whether this node's clients can write, with the worst severity of all that the node knows."""
    writes, text = _writes(status)
    tolerated = tolerated_failures(status)
    counts = Counter(finding.severity for finding in findings)
    severities = set(counts)
    if writes is Writes.NONE or spare_voters(cluster_summary(status)) < 0:
        severities.add(Severity.ERROR)
    if writes is Writes.WAITING or not tolerated:
        severities.add(Severity.WARNING)
    if writes is Writes.TAKEN and counts:
        text += f", with {names([counted(counts[one], noun) for one, noun in _NOUNS.items() if counts[one]])}"
    worst = next((severity for severity in _NOUNS if severity in severities), None)
    return Headline(writes=writes, severity=worst, text=text, tolerated_failures=tolerated)


def _writes(status: NodeStatus) -> tuple[Writes, str]:
    cluster, leader = cluster_summary(status), status.leader
    members = {member.id: member for member in status.members}
    if status.replaced:
        return Writes.NONE, "No writes here: a takeover has replaced this cluster"
    if status.role is RaftRole.JOINING or status.id not in members:
        return Writes.NONE, "No writes here: this node is not a member of a cluster"
    if leader is not None and (reason := why_writes_wait(status)):
        return Writes.WAITING, f"Writes wait: {reason}"
    if leader is not None and cluster.writable:
        if reason := why_no_writes_through(members[status.id], status):
            return Writes.NONE, f"No writes here: {reason}"
        return Writes.TAKEN, f"The cluster takes writes, {leader.name} leads"
    led_by = {member.leader for member in status.members if member.alive}
    unheard = [member.name for member in status.members if member.id in led_by and not member.alive]
    if leader is None and unheard:
        return Writes.NONE, f"No writes here: {unheard[0]} leads, and this node does not hear from it"
    if cluster.alive_voters < (needed := cluster.voters // 2 + 1):
        return (
            Writes.NONE,
            f"No writes: {cluster.alive_voters} of {cluster.voters} voters alive, {needed} needed",
        )
    if leader is None:
        return Writes.NONE, "No writes: the voters are electing a leader"
    if (leading := members.get(leader.id)) is None or not leading.alive:
        return Writes.NONE, f"No writes: {leader.name} leads, but is not responding"
    state = leading.database.state.value
    return Writes.NONE, f"No writes yet: {leader.name} leads, its MariaDB is not ready ({state})"
