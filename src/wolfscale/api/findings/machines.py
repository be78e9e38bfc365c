"""These checks examine the machines' disks, clocks, certificates and installed versions."""

from collections.abc import Iterator

from wolfscale.api.dashboard_models import Finding, Severity
from wolfscale.api.findings.seen import Seen
from wolfscale.api.findings.wording import duration, error, info, listed, names, warning
from wolfscale.host.security.expiry import shown_time
from wolfscale.mysql.mariadb_versions import (
    NEWEST_TRIED,
    Feature,
    is_untried,
    missing_features,
    parse_version,
    shown,
)

CLOCK_SECONDS = 2.0
"""A clock offset up to this is ignored, since a member's notice can take a second to arrive."""
DISK_LOW_SHARE, DISK_FULL_SHARE = 0.10, 0.03
CERTIFICATE_SECONDS = 30 * 86400.0
"""A certificate is due this long before it expires, unless its member reports another time."""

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
            yield error(
                f"{name} cannot write its log: {problem}",
                "make room on that disk, or repair it. The member acknowledges no commit until then, and "
                "tries again every second",
            )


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
        what, suspects = (
            ("a sync now takes", "a failing or throttled disk, or other programs that use it")
            if cause == "disk"
            else ("a process now runs late by", "swapping, a CPU limit, or other programs on the machine")
        )
        yield warning(
            f"{member.name} is slow because of its {cause}; {what} {listed(delays)}",
            f"look for {suspects}"
            + (
                ". If it keeps leading, its messages say why; then run `wolfscale switch-over`"
                if member.writable
                else ". The cluster avoids the member until it has recovered"
            ),
        )


def full_disks(seen: Seen) -> Iterator[Finding]:
    """Report each member whose disk is nearly full."""
    for member in seen.alive:
        total, free = member.host.disk_total_bytes, member.host.disk_free_bytes
        if not total or free >= DISK_LOW_SHARE * total:
            continue
        severity = Severity.ERROR if free < DISK_FULL_SHARE * total else Severity.WARNING
        yield Finding(
            severity=severity,
            what=f"the disk of {member.name} is nearly full: {free // _MEBIBYTE} MiB of "
            f"{total // _MEBIBYTE} MiB are left",
            next_step="make room, enlarge the disk, or lower retention_hours or max_size_mb in [wal]. With "
            "a full disk this member would store no commits",
        )


def held_logs(seen: Seen) -> Iterator[Finding]:
    """Report each member for which a log is kept beyond its limits."""
    for holder in sorted({name for member in seen.alive for name in member.host.log_held_for}):
        where = [member.name for member in seen.alive if holder in member.host.log_held_for]
        yield warning(
            f"{holder} holds the log beyond its limits on {names(where)}",
            f"wait if {holder} is being cloned or repaired, or catches up. Otherwise get its MariaDB to "
            "apply the log, or remove the member. Lower limits in [wal] free nothing meanwhile",
        )


def no_room_for_clone(seen: Seen) -> Iterator[Finding]:
    """Report each member whose disk could not hold a clone beside its data."""
    for member in seen.alive:
        # A running clone already occupies the space that it needs.
        if (missing := member.host.clone_missing_bytes) and member.database.clone is None:
            yield warning(
                f"the disk of {member.name} has no room for a clone: it lacks {missing // _MEBIBYTE + 1} MiB",
                "make room, enlarge the disk, or set max_size_mb in [wal]. A member that needs a clone keeps "
                "its old data until the clone is complete",
            )


def unsynced_logs(seen: Seen) -> Iterator[Finding]:
    """Report the members that do not sync their log to disk."""
    unsynced = [member.name for member in seen.alive if not member.host.fsync]
    if unsynced:
        yield warning(
            f"the log is not synced on {names(unsynced)}, so a power cut can lose acknowledged commits",
            "set fsync = true in [wal], and restart these nodes one at a time",
        )


def unsynced_renames(seen: Seen) -> Iterator[Finding]:
    """Report the members whose file system cannot be made to sync the renames of MariaDB's files."""
    for kind in sorted({member.database.unsynced_file_system for member in seen.alive} - {""}):
        members = [member.name for member in seen.alive if member.database.unsynced_file_system == kind]
        yield info(
            f"MariaDB's data is on {kind} on {names(members)}, where a power cut during DDL can damage that "
            "statement's tables",
            "keep MariaDB's data on ext4, or on XFS with the mount option dirsync",
        )


def failed_tasks(seen: Seen) -> Iterator[Finding]:
    """Report each side task that has failed lately."""
    for member in seen.alive:
        for task in member.host.failed_tasks:
            times = "once" if task.times == 1 else f"{task.times} times"
            yield warning(
                f"a task of {member.name} has failed {times}: {task.name} ({task.error})",
                "the task starts again by itself, and its work waits meanwhile. Find the traceback in the "
                "node's messages, and remove the cause or report a bug",
            )


def expiring_certificates(seen: Seen) -> Iterator[Finding]:
    """Report each certificate that expires soon or has expired."""
    for member in seen.alive:
        ends, file = member.host.certificate_ends, member.host.certificate_file
        due = member.host.certificate_due or ends - CERTIFICATE_SECONDS
        if not ends or not seen.now or seen.now < due:
            continue
        if seen.now >= ends:
            what, severity = f"a certificate of {member.name} has expired", Severity.ERROR
        else:
            left = duration(ends - seen.now)
            what, severity = f"a certificate of {member.name} expires in {left}", Severity.WARNING
        yield Finding(
            severity=severity,
            what=f"{what}: {file}, {shown_time(ends)}" if file else f"{what}: {shown_time(ends)}",
            next_step="replace that file, which tls_cert or tls_ca names, and its key. The node reads them "
            "without a restart",
        )


def mixed_versions(seen: Seen) -> Iterator[Finding]:
    """Report differing versions of WolfScale or MariaDB among the members, and untested MariaDB versions."""
    ours = {member.name: member.host.version for member in seen.alive if member.host.version}
    if len(set(ours.values())) > 1:
        yield warning(
            f"the members run different versions of WolfScale: {listed(ours)}",
            "upgrade the remaining nodes one at a time, and the leader last",
        )
    servers = {
        member.name: member.database.version.removesuffix("-log")  # only a running server adds "-log"
        for member in seen.alive
        if member.database.version
    }
    if len(set(servers.values())) > 1:
        yield warning(
            f"the members run different versions of MariaDB: {listed(servers)}",
            "upgrade the remaining machines one at a time, and the leader last. See docs/upgrades.md",
        )
    if untried := {name: version for name, version in servers.items() if is_untried(version)}:
        yield info(
            f"MariaDB is newer than {shown(NEWEST_TRIED)}, the newest that WolfScale was tried with: "
            f"{listed(untried)}",
            "read in docs/upgrades.md what is known of that version, and look for a newer WolfScale",
        )


def older_servers(seen: Seen) -> Iterator[Finding]:
    """Report each version of MariaDB on which features are switched off, and the version that has them."""
    members: dict[str, list[str]] = {}
    for member in seen.alive:
        members.setdefault(shown(parse_version(member.database.version) or ()), []).append(member.name)
    for version, where in members.items():
        if missing := missing_features(version):
            features, effects = zip(*(_FEATURES[feature] for feature in missing), strict=True)
            yield info(
                f"MariaDB {version} on {names(where)} is too old for {names(features)}",
                f"upgrade it to {shown(max(missing.values()))} or later. {' '.join(effects)}".rstrip("."),
            )


def mixed_time_zones(seen: Seen) -> Iterator[Finding]:
    """Report that the members' MariaDB servers are in different time zones."""
    zones = {member.name: member.database.time_zone for member in seen.alive if member.database.time_zone}
    if len(set(zones.values())) > 1:
        yield warning(
            f"the members' MariaDB servers are in different time zones: {listed(zones)}",
            "NOW(), generated columns and ALTER TABLE may give other times on each. As a superuser, "
            "SET GLOBAL time_zone to the leader's zone, and then run `wolfscale verify`",
        )


def differing_clocks(seen: Seen) -> Iterator[Finding]:
    """Report each member whose clock differs from this node's clock."""
    for member in seen.alive:
        offset = member.host.clock_offset_seconds
        if member.id != seen.status.id and abs(offset) > CLOCK_SECONDS:
            direction = "ahead of" if offset > 0 else "behind"
            yield warning(
                f"the clock of {member.name} is {duration(abs(offset))} {direction} that of "
                f"{seen.status.name}",
                "run chrony or systemd-timesyncd on every machine. NOW() follows the leader's clock, so it "
                "would jump at a failover",
            )
