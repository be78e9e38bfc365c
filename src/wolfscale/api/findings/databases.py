"""These checks examine the MariaDB servers and the statements that clients run on them."""

from collections.abc import Iterator, Sequence

from wolfscale.api.dashboard_models import Event, Finding
from wolfscale.api.findings.seen import RECENT_SECONDS, Seen
from wolfscale.api.findings.wording import (
    clone_amount,
    clone_time_left,
    duration,
    error,
    info,
    names,
    printable,
    schema_tables,
    warning,
)
from wolfscale.api.models import DatabaseState, MemberStatus
from wolfscale.common.reports.wording import counted
from wolfscale.mysql.mariadb_versions import series_name

LAG_GROUPS = 1000
LAG_SECONDS = 10.0
TREND_SAMPLES = 30
STUCK_RETRIES = 3


def not_serving(seen: Seen) -> Iterator[Finding]:
    """Report each MariaDB server that is not serving, according to its state."""
    for member in seen.alive:
        finding = _database(member)
        if finding is not None:
            yield finding


def _database(member: MemberStatus) -> Finding | None:
    database, name = member.database, member.name
    if database.needs_version:
        return None  # `outdated_servers` reports it
    because = f": {database.reason}" if database.reason else ""
    match database.state:
        case DatabaseState.FAILED:
            return error(
                f"MariaDB on {name} failed{because}",
                f"read the node's messages and MariaDB's error log on {name}, remove the cause, and restart "
                "the node",
            )
        case DatabaseState.STOPPED if database.reason:
            return error(
                f"MariaDB on {name} is stopped{because}",
                f"wait: {name} starts it again. If this repeats, read the node's messages and MariaDB's "
                "error log, which is server/mysql.err in the data directory of a managed server",
            )
        case DatabaseState.CLONE_NEEDED:
            return warning(
                f"{name} needs a copy of another member's data{because}",
                "it fetches the tables in doubt, or a clone, by itself. If no other member's MariaDB serves, "
                "start one. If an attempt has failed, remove the cause",
            )
        case DatabaseState.CLONING:
            clone = database.clone
            progress = (
                f" from {clone.donor} ({clone.phase}, {clone_amount(clone)} received{clone_time_left(clone)})"
                if clone
                else ""
            )
            return info(f"{name} is cloning the data{progress}", "wait: it serves when the clone is complete")
        case DatabaseState.RECOVERING if member.database.reason:
            return info(
                f"MariaDB on {name} is recovering{because}",
                "wait, or do what the reason says. It gets the rest of the log only while a majority is up",
            )
        case DatabaseState.REPLICA if database.apply_retries >= STUCK_RETRIES:
            return error(
                f"MariaDB on {name} keeps failing to apply a transaction{because}",
                "free the disk space, memory or lock that it needs. If a table is the cause, it is repaired "
                "automatically",
            )
        case _ if member.suffrage == "learner" and member.wants_vote:
            return info(
                f"{name} has no vote yet{because}", "wait: it gets its vote when its MariaDB has caught up"
            )
        case _ if database.reason:
            return warning(
                f"MariaDB on {name} waits{because}",
                "it continues by itself when that is over. If this lasts, remove the cause",
            )
    return None


def skipped_changes(seen: Seen) -> Iterator[Finding]:
    """Report each last resort that has skipped changes, until an operator accepts that."""
    for skipped in seen.status.verification.skipped if seen.status.verification else ():
        yield error(
            printable(str(skipped)),
            "check that data. Any other member keeps its own copy, which `wolfscale verify --repair --from "
            "MEMBER` gives to all. Then clear this error with `wolfscale accept-skipped`",
        )


def differing_data(seen: Seen) -> Iterator[Finding]:
    """Report each table or database that a comparison has found to differ between members."""
    for differing in seen.status.verification.differing if seen.status.verification else ():
        yield error(
            f"{differing.name} differs on {names(differing.members)}",
            "run `wolfscale verify DATABASE.TABLE` to see the rows, and add `--repair` to make them equal"
            if differing.sound
            else "nobody can tell which copy is right, so all are kept. Start any member that is down, or "
            "decide with `wolfscale verify --repair --from MEMBER`",
        )


def damaged_tables(seen: Seen) -> Iterator[Finding]:
    """Report the tables that are corrupt on a member, or that a change of the log did not fit."""
    for member in seen.alive:
        concerns = member.database.concerns
        if corrupt := {each.name or "further tables" for each in concerns if each.cause == "corruption"}:
            yield error(
                f"{member.name} has corrupt files of {names(sorted(corrupt))}",
                "check its disk and memory. It fetches these tables once a member with a sound copy leads",
            )
        elif failed := {each.name or "the definitions" for each in concerns if not each.kept}:
            yield error(
                f"a change of {names(sorted(failed))} did not fit the data on {member.name}",
                "start any member that is down. The leader compares all copies, and a member that is shown "
                "to be wrong is repaired",
            )
        elif kept := {each.name or "further tables" for each in concerns}:
            yield error(
                f"{member.name} keeps its own copy of {names(sorted(kept))}, since the leader's may be wrong",
                "start any member that is down, so that the leader compares all copies. Or decide with "
                "`wolfscale verify --repair --from MEMBER`",
            )


def outdated_servers(seen: Seen) -> Iterator[Finding]:
    """Report each MariaDB server that is too old to apply what the cluster writes."""
    leader = seen.status.leader
    for member in seen.alive:
        needed = series_name(member.database.needs_version)
        if not needed:
            continue
        version = series_name(member.database.version)
        if leader is not None and leader.id == member.id:
            yield error(
                f"{member.name} leads with MariaDB {version} and cannot apply what {needed} wrote, so "
                "nothing can be written",
                f"start a member with MariaDB {needed}, or upgrade the packages of {member.name} and restart "
                "its node",
            )
        else:
            whose = f"{leader.name}'s" if leader is not None else "the cluster's"
            yield warning(
                f"{member.name} runs MariaDB {version} and cannot follow {whose} {needed}",
                f"upgrade the packages of {member.name} and restart its node. Until then it stores the log "
                "and keeps its vote, but its MariaDB serves no reads",
            )


def waiting_for_locks(seen: Seen) -> Iterator[Finding]:
    """Report each session whose lock keeps a server waiting."""
    for member in seen.alive:
        lock = member.database.lock
        if lock is None:
            continue
        whose = (
            f"connection {lock.connection_id} ({lock.user}@{lock.host})"
            if lock.connection_id
            else "a session"
        )
        waiting = "writes wait" if member.writable else "replication waits"
        # A proxy takes MariaDB's own id for the leader's, where a follower's id may be another client's.
        kill = (
            "KILL its connection"
            if member.writable
            else "KILL its session by the Id in SHOW WOLFSCALE SESSIONS, not by the connection id"
        )
        yield warning(
            f"{waiting} for a lock of {whose} on the MariaDB of {member.name}; the wait has lasted "
            f"{duration(lock.seconds)}",
            "a backup or a long statement releases the lock when it ends. To end the wait now, stop that "
            f"program, or {kill}",
        )


def lagging_replicas(seen: Seen) -> Iterator[Finding]:
    """Report each replica that lags far behind, in transactions or in seconds."""
    for member in seen.alive:
        if member.leader == "" or member.host.log_problem:
            continue  # the member does not get the log, or cannot write it
        if not member.applied.sequence:
            continue  # the server has just started, and its position was not polled yet
        lag, seconds = member.applied.lag_groups, member.applied.lag_seconds
        is_far = lag > LAG_GROUPS or (seconds or 0.0) > LAG_SECONDS
        if member.database.state is DatabaseState.REPLICA and is_far:
            age = "" if seconds is None else f"{duration(seconds)} and "
            count = counted(lag, "transaction")
            if tables := _being_changed(seen, member):
                yield warning(
                    f"MariaDB on {member.name} is {age}{count} behind while it changes the schema of "
                    f"{tables}",
                    "wait: it catches up afterwards. Meanwhile its clients' reads wait, or run on the leader",
                )
                continue
            trend = ""
            if member.id == seen.status.id:
                trend = _trend(seen.history.series.lag_groups)
            yield warning(
                f"MariaDB on {member.name} is {age}{count} behind{trend}",
                "its clients' reads wait, or run on the leader. Look there for long-running statements that "
                "hold locks, for tables without a primary key, and for a slow disk",
            )


def _being_changed(seen: Seen, member: MemberStatus) -> str:
    """Return the tables of the schema change that a member is running, or an empty string."""
    for change in seen.status.schema_changes:
        for each in change.members:
            if each.name == member.name and each.seconds is not None:
                return schema_tables(change)
    return ""


def _trend(lags: Sequence[float | None]) -> str:
    known = [lag for lag in lags[-TREND_SAMPLES:] if lag is not None]
    if len(known) < TREND_SAMPLES // 2:
        return ""
    return ", and falling further behind" if known[-1] > known[0] else ", and catching up"


def refused_statements(seen: Seen) -> Iterator[Finding]:
    """Report how many statements the proxy has refused in the last minutes."""
    count = sum(
        int(event.fields.get("count", "0"))
        for event in seen.events
        if event.kind == "refusal" and event.time > seen.now - RECENT_SECONDS
    )
    if count:
        yield info(
            f"this node has refused {counted(count, 'statement')} in the last {duration(RECENT_SECONDS)}",
            "read the reason in the client's error. docs/refused.md lists what a cluster refuses",
        )


def diverged_by_program(seen: Seen) -> Iterator[Finding]:
    """Report that a stored program may have made the servers' data diverge."""
    if any(event.kind == "divergence" for event in seen.events):
        yield error(
            "a stored program has set a protected variable such as sql_log_bin, so the members' data may "
            "differ",
            "find the account and the variables in the node's messages, remove the SET from the program, and "
            "run `wolfscale verify`. See docs/refused.md",
        )


def forbidden_in_programs(seen: Seen) -> Iterator[Finding]:
    """Report each stored program that contains a statement which a session may not run."""
    newest: dict[str, Event] = {}
    for event in sorted(seen.events, key=lambda event: event.time):
        if event.kind == "program":
            newest[event.fields.get("program", "")] = event
    # The newest event of a program that was fixed or dropped has no reason.
    standing = {name: event for name, event in newest.items() if "reason" in event.fields}
    for name, event in sorted(standing.items()):
        yield warning(
            f"the stored program {name} has a statement that is unsafe in a cluster: "
            f"{event.fields['reason']}",
            "remove that statement, or drop the program. docs/refused.md says what happens if it runs",
        )
