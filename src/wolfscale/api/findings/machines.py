"""These checks examine the machines' disks, clocks and installed versions."""

from collections.abc import Iterator

from wolfscale.api.dashboard_models import Finding
from wolfscale.api.findings.seen import Seen
from wolfscale.api.findings.texts.cluster import Members
from wolfscale.api.findings.texts.machines import Machines
from wolfscale.api.findings.texts.settings import Settings
from wolfscale.api.findings.wording import duration, listed, names
from wolfscale.mysql.mariadb_versions import (
    Feature,
    is_untested,
    missing_features,
    parse_version,
    shown,
    tested_series,
)

CLOCK_SECONDS = 2.0
"""A clock offset up to this is ignored, since a member's notice can take a second to arrive."""
DISK_LOW_SHARE, DISK_FULL_SHARE = 0.10, 0.03

_MEBIBYTE = 1 << 20
_FEATURES = {
    Feature.PARALLEL_APPLY: ("parallel apply", "A member with that version catches up with one thread."),
    Feature.TWO_PHASE_ALTER: (
        "two-phase ALTER",
        "All followers run an ALTER only after the leader, so a failover can last as long as a migration.",
    ),
    Feature.SNAPSHOT_ISOLATION: ("snapshot isolation", "The key snapshot_isolation has no effect there."),
}
"""Each feature has its name, and a sentence on what follows without it."""


def log_cannot_be_written(seen: Seen) -> Iterator[Finding]:
    """Report each member that cannot write its log to disk."""
    status = seen.status
    problems = {member.name: member.host.log_problem for member in seen.alive}
    if status.log.problem:
        problems[status.name] = status.log.problem  # this value is newer, and is known before the node joins
    for name, problem in problems.items():
        if problem:
            yield Machines.LOG_UNWRITABLE.finding(node=name, reason=problem)


def slow_members(seen: Seen) -> Iterator[Finding]:
    """Report each member whose disk or processor is far slower than the others'."""
    for member in seen.alive:
        if (cause := member.slow) is None:
            continue
        delays = {
            one.name: f"{1000 * one.delay_seconds[cause]:.0f} ms"
            for one in seen.alive
            if cause in one.delay_seconds
        }
        alert = Members.SLOW_DISK if cause == "disk" else Members.SLOW_PROCESSOR
        yield alert.finding(node=member.name, delays=listed(delays))


def full_disks(seen: Seen) -> Iterator[Finding]:
    """Report each member whose disk is nearly full."""
    for member in seen.alive:
        total, free = member.host.disk_total_bytes, member.host.disk_free_bytes
        if not total or free >= DISK_LOW_SHARE * total:
            continue
        alert = Machines.DISK_FULL if free < DISK_FULL_SHARE * total else Machines.DISK_LOW
        yield alert.finding(node=member.name, free=free // _MEBIBYTE, total=total // _MEBIBYTE)


def held_logs(seen: Seen) -> Iterator[Finding]:
    """Report each member for which a log is kept beyond its limits."""
    for holder in sorted({name for member in seen.alive for name in member.host.log_held_for}):
        where = [member.name for member in seen.alive if holder in member.host.log_held_for]
        yield Machines.LOG_HELD.finding(node=holder, nodes=names(where))


def no_room_for_clone(seen: Seen) -> Iterator[Finding]:
    """Report each member whose disk could not hold a clone beside its data."""
    for member in seen.alive:
        # A running clone already occupies the space that it needs.
        if (missing := member.host.clone_missing_bytes) and member.database.clone is None:
            yield Machines.NO_ROOM_FOR_CLONE.finding(node=member.name, amount=missing // _MEBIBYTE + 1)


def unsynced_logs(seen: Seen) -> Iterator[Finding]:
    """Report the members that do not sync their log to disk."""
    unsynced = [member.name for member in seen.alive if not member.host.fsync]
    if unsynced:
        yield Machines.LOG_UNSYNCED.finding(nodes=names(unsynced))


def unsynced_renames(seen: Seen) -> Iterator[Finding]:
    """Report the members whose file system cannot be made to sync the renames of MariaDB's files."""
    for kind in sorted({member.database.unsynced_file_system for member in seen.alive} - {""}):
        members = [member.name for member in seen.alive if member.database.unsynced_file_system == kind]
        yield Machines.RENAMES_UNSYNCED.finding(nodes=names(members), file_system=kind)


def failed_tasks(seen: Seen) -> Iterator[Finding]:
    """Report each side task that has failed lately."""
    for member in seen.alive:
        for task in member.host.failed_tasks:
            times = "once" if task.times == 1 else f"{task.times} times"
            yield Machines.TASK_FAILED.finding(
                node=member.name, times=times, task=task.name, error=task.error
            )


def mixed_versions(seen: Seen) -> Iterator[Finding]:
    """Report differing versions of WolfScale or MariaDB among the members, and untested MariaDB versions."""
    ours = {member.name: member.host.version for member in seen.alive if member.host.version}
    if len(set(ours.values())) > 1:
        yield Settings.RELEASES_DIFFER.finding(versions=listed(ours))
    if hosts := {host for member in seen.alive for host in member.host.old_proxies}:
        yield Settings.PROXIES_OLD.finding(hosts=names(sorted(hosts)))
    servers = {
        member.name: member.database.version.removesuffix("-log")  # only a running server adds "-log"
        for member in seen.alive
        if member.database.version
    }
    if len(set(servers.values())) > 1:
        yield Settings.SERVERS_DIFFER.finding(versions=listed(servers))
    if untested := {name: version for name, version in servers.items() if is_untested(version)}:
        yield Settings.UNTRIED_SERVER.finding(series=tested_series(), versions=listed(untested))


def refused_releases(seen: Seen) -> Iterator[Finding]:
    """Report the members that others refuse, because their releases are too old."""
    if refused := {name for member in seen.alive for name in member.host.old_members}:
        yield Settings.RELEASE_TOO_OLD.finding(nodes=names(sorted(refused)))


def older_servers(seen: Seen) -> Iterator[Finding]:
    """Report each version of MariaDB on which features are switched off, and the version that has them."""
    members: dict[str, list[str]] = {}
    for member in seen.alive:
        members.setdefault(shown(parse_version(member.database.version) or ()), []).append(member.name)
    for version, where in members.items():
        if missing := missing_features(version):
            features, effects = zip(*(_FEATURES[feature] for feature in missing), strict=True)
            yield Settings.OLD_SERVER.finding(
                version=version,
                nodes=names(where),
                features=names(features),
                newer=shown(max(missing.values())),
                more=f". {' '.join(effects)}".rstrip("."),
            )


def mixed_time_zones(seen: Seen) -> Iterator[Finding]:
    """Report that the members' MariaDB servers are in different time zones."""
    zones = {member.name: member.database.time_zone for member in seen.alive if member.database.time_zone}
    if len(set(zones.values())) > 1:
        yield Settings.TIME_ZONES_DIFFER.finding(zones=listed(zones))


def differing_clocks(seen: Seen) -> Iterator[Finding]:
    """Report each member whose clock differs from this node's clock."""
    for member in seen.alive:
        offset = member.host.clock_offset_seconds
        if member.id != seen.status.id and abs(offset) > CLOCK_SECONDS:
            direction = "ahead of" if offset > 0 else "behind"
            yield Machines.CLOCKS_DIFFER.finding(
                node=member.name,
                time=duration(abs(offset)),
                ahead_of_or_behind=direction,
                other=seen.status.name,
            )
