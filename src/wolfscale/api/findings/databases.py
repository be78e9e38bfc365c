"""These checks examine the MariaDB servers and the statements that clients run on them."""

from collections.abc import Iterator, Sequence

from wolfscale.api.dashboard_models import Event, Finding
from wolfscale.api.findings.seen import RECENT_SECONDS, Seen
from wolfscale.api.findings.texts.cluster import Members, NoWrites
from wolfscale.api.findings.texts.databases import Databases, Statements
from wolfscale.api.findings.texts.settings import Settings
from wolfscale.api.findings.wording import (
    clone_amount,
    clone_time_left,
    duration,
    names,
    printable,
    schema_tables,
)
from wolfscale.api.member_words import NOT_SERVING, member_state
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
        elif member_state(member, seen.status) == NOT_SERVING and not _is_reported_elsewhere(seen, member):
            yield Databases.NOT_READY.finding(node=member.name, state=member.database.state.value)


def _is_reported_elsewhere(seen: Seen, member: MemberStatus) -> bool:
    """Return whether `outdated_servers` or `cluster.leader_takes_no_writes` reports a member's state."""
    leader = seen.status.leader
    return bool(member.database.needs_version) or (leader is not None and leader.id == member.id)


def _database(member: MemberStatus) -> Finding | None:
    database, name = member.database, member.name
    if database.needs_version:
        return None  # `outdated_servers` reports it
    because = f": {database.reason}" if database.reason else ""
    match database.state:
        case DatabaseState.FAILED:
            return Databases.FAILED.finding(node=name, more=because)
        case DatabaseState.STOPPED if database.reason:
            return Databases.STOPPED.finding(node=name, reason=database.reason)
        case DatabaseState.CLONE_NEEDED:
            return Databases.COPY_NEEDED.finding(node=name, more=because)
        case DatabaseState.CLONING:
            clone = database.clone
            progress = (
                f" from {clone.donor} ({clone.phase}, {clone_amount(clone)} received{clone_time_left(clone)})"
                if clone
                else ""
            )
            return Databases.CLONING.finding(node=name, more=progress)
        case DatabaseState.RECOVERING if member.database.reason:
            return Databases.RECOVERING.finding(node=name, reason=database.reason)
        case DatabaseState.REPLICA if database.apply_retries >= STUCK_RETRIES:
            return Databases.APPLY_FAILS.finding(node=name, more=because)
        case _ if member.suffrage == "learner" and member.wants_vote:
            return Members.NO_VOTE_YET.finding(node=name, more=because)
        case _ if database.reason:
            return Databases.WAITS.finding(node=name, reason=database.reason)
    return None


def skipped_changes(seen: Seen) -> Iterator[Finding]:
    """Report each last resort that has skipped changes, until an operator accepts that."""
    for skipped in seen.status.verification.skipped if seen.status.verification else ():
        yield Databases.SKIPPED.finding(
            node=printable(skipped.member),
            tables=printable(skipped.shown_tables()),
            sequence=skipped.sequence,
        )


def differing_data(seen: Seen) -> Iterator[Finding]:
    """Report each table or database that a comparison has found to differ between members."""
    for differing in seen.status.verification.differing if seen.status.verification else ():
        alert = Databases.DIFFERS if differing.sound else Databases.DISPUTED
        yield alert.finding(table=differing.name, nodes=names(differing.members))


def damaged_tables(seen: Seen) -> Iterator[Finding]:
    """Report the tables that are corrupt on a member, or that a change of the log did not fit."""
    for member in seen.alive:
        concerns = member.database.concerns
        if corrupt := {each.name or "further tables" for each in concerns if each.cause == "corruption"}:
            yield Databases.CORRUPT.finding(node=member.name, tables=names(sorted(corrupt)))
        elif unsafe := {each.name or "further tables" for each in concerns if each.cause == "unsafe DDL"}:
            alert = Databases.OWN_RESULT_SERVED if member.writable else Databases.OWN_RESULT
            yield alert.finding(node=member.name, tables=names(sorted(unsafe)))
        elif failed := {each.name or "the definitions" for each in concerns if not each.kept}:
            yield Databases.CONFLICT.finding(node=member.name, tables=names(sorted(failed)))
        elif kept := {each.name or "further tables" for each in concerns}:
            yield Databases.OWN_COPY_KEPT.finding(node=member.name, tables=names(sorted(kept)))


def outdated_servers(seen: Seen) -> Iterator[Finding]:
    """Report each MariaDB server that is too old to apply what the cluster writes."""
    leader = seen.status.leader
    for member in seen.alive:
        needed = series_name(member.database.needs_version)
        if not needed:
            continue
        leads = leader is not None and leader.id == member.id
        alert = NoWrites.LEADER_OUTDATED if leads else Settings.FOLLOWER_OUTDATED
        yield alert.finding(node=member.name, version=series_name(member.database.version), newer=needed)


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
        # A proxy takes MariaDB's own id for the leader's, where a follower's id may be another client's.
        alert = NoWrites.LOCKED if member.writable else Databases.LOCKED
        yield alert.finding(session=whose, node=member.name, time=duration(lock.seconds))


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
                yield Databases.LAGS_IN_DDL.finding(node=member.name, lag=age + count, tables=tables)
                continue
            trend = ""
            if member.id == seen.status.id:
                trend = _trend(seen.history.series.lag_groups)
            yield Databases.LAGS.finding(node=member.name, lag=age + count, more=trend)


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
        yield Statements.REFUSED.finding(
            statements=counted(count, "statement"), time=duration(RECENT_SECONDS)
        )


def diverged_by_program(seen: Seen) -> Iterator[Finding]:
    """Report that a stored program may have made the servers' data diverge."""
    if any(event.kind == "divergence" for event in seen.events):
        yield Statements.PROTECTED_VARIABLE_SET.finding()


def forbidden_in_programs(seen: Seen) -> Iterator[Finding]:
    """Report each stored program that contains a statement which a session may not run."""
    newest: dict[str, Event] = {}
    for event in sorted(seen.events, key=lambda event: event.time):
        if event.kind == "program":
            newest[event.fields.get("program", "")] = event
    # The newest event of a program that was fixed or dropped has no reason.
    standing = {name: event for name, event in newest.items() if "reason" in event.fields}
    for name, event in sorted(standing.items()):
        yield Statements.UNSAFE_PROGRAM.finding(program=name, reason=event.fields["reason"])
