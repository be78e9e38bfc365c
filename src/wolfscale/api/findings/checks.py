"""This module lists all checks and runs them to collect their findings."""

from collections.abc import Callable, Iterator, Sequence

from wolfscale.api.dashboard_models import Event, Finding, History, Severity
from wolfscale.api.findings import (
    backups,
    cluster,
    databases,
    failover,
    imports,
    keys,
    machines,
    options,
    saturation,
)
from wolfscale.api.findings.seen import Seen
from wolfscale.api.health import cluster_summary
from wolfscale.api.models import NodeStatus
from wolfscale.common.reports.statements import Author

_LESSER_BACKUP_CHECKS = (
    backups.failing_uploads,
    backups.mixed_targets,
    backups.gaps,
    backups.suspect_times,
    backups.failed_drill,
    backups.undeleted,
)
BACKUP_CHECKS = (backups.unrestorable, *_LESSER_BACKUP_CHECKS)
"""These checks concern the automatic backups."""

CHECKS: tuple[Callable[[Seen], Iterator[Finding]], ...] = (
    cluster.replaced,
    machines.refused_releases,
    cluster.joining,
    cluster.no_leader,
    cluster.leader_takes_no_writes,
    machines.log_cannot_be_written,
    databases.outdated_servers,
    databases.not_serving,
    databases.skipped_changes,
    databases.differing_data,
    databases.damaged_tables,
    failover.no_successor,
    backups.unrestorable,
    imports.troubled_import,
    cluster.members_cut_apart,
    cluster.members_down,
    cluster.members_unreachable,
    cluster.members_without_leader,
    cluster.proxies_without_leader,
    cluster.no_margin,
    failover.deadly_statement,
    failover.doubtful_events,
    machines.slow_members,
    databases.waiting_for_locks,
    failover.slow_failover,
    failover.slowed_commits,
    databases.lagging_replicas,
    saturation.saturated_processes,
    saturation.saturated_workers,
    machines.full_disks,
    machines.held_logs,
    machines.no_room_for_clone,
    machines.unsynced_logs,
    machines.unsynced_renames,
    machines.failed_tasks,
    *_LESSER_BACKUP_CHECKS,
    keys.refused_certificates,
    keys.expiring_certificates,
    keys.changing_secret,
    machines.mixed_versions,
    machines.older_servers,
    machines.mixed_time_zones,
    options.limited_options,
    options.mixed_password_rules,
    options.differing_settings,
    options.missing_variables,
    options.differing_by_version,
    machines.differing_clocks,
    cluster.unstable_leadership,
    cluster.slow_commits,
    databases.refused_statements,
    databases.diverged_by_program,
    databases.forbidden_in_programs,
    cluster.few_or_even_voters,
)
"""The checks run in this order, which is also the order of findings of equal severity."""

_ORDER = {Severity.ERROR: 0, Severity.WARNING: 1, Severity.INFO: 2}


def findings(
    status: NodeStatus, history: History, events: Sequence[Event], author: Author | None = None
) -> tuple[Finding, ...]:
    """Run all checks and return their findings, worst first."""
    seen = Seen(status=status, cluster=cluster_summary(status), history=history, events=events, author=author)
    # The other findings would advise mending a cluster that must stay out of use.
    checks = (cluster.replaced,) if status.replaced else CHECKS
    found = [finding for check in checks for finding in check(seen)]
    return tuple(sorted(found, key=lambda finding: _ORDER[finding.severity]))
