"""The entries of all proxies become one row for each digest and schema (pure)."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator

from wolfscale.common.reports.statements import Author, Share, StatementRow
from wolfscale.proxy.cluster.statement_totals import Entry, Running, Totals

MAX_SERVERS = 10
MAX_REASONS = 5


def statement_rows(
    records: Iterable[Entry | Running], user: str | None, now: float
) -> Iterator[StatementRow]:
    """Yield the rows of one user's entries and running calls, or with None of all."""
    groups: dict[tuple[str, str], list[Entry | Running]] = defaultdict(list)
    for record in records:
        if user is None or record.user == user:
            groups[record.digest, record.schema].append(record)
    for group in groups.values():
        yield _row(group, now)


def author_of(entries: Iterable[Entry], sequence: int) -> Author | None:
    """Return the author of the heavy commit with this GTID sequence number, or None if no entry has it."""
    for entry in entries:
        if sequence in entry.totals.commits and entry.user is not None:
            return Author(user=entry.user, digest=entry.digest, text=entry.text)
    return None


def _row(records: list[Entry | Running], now: float) -> StatementRow:
    entries = [record for record in records if isinstance(record, Entry)]
    running = [record for record in records if isinstance(record, Running)]
    running_seconds = max((calls.seconds for calls in running), default=0.0)
    totals = Totals()
    servers: Counter[str] = Counter()
    reasons: Counter[str] = Counter()
    for entry in entries:
        totals.add(entry.totals)
        if entry.reason:
            servers[entry.server] += entry.totals.calls
            reasons[entry.reason] += entry.totals.calls
    return StatementRow(
        digest=records[0].digest,
        schema=records[0].schema,
        text=records[0].text,
        calls=totals.calls,
        total_seconds=totals.seconds,
        p95_seconds=totals.percentile(0.95),
        max_seconds=max(totals.max_seconds, running_seconds),
        rows=totals.rows,
        errors=totals.errors,
        load=totals.load(now) + sum(calls.load for calls in running),
        calls_per_second=totals.calls_per_second(now),
        last_seen=totals.last_seen,
        ran_on=[Share(name=name, calls=calls) for name, calls in servers.most_common(MAX_SERVERS)],
        because=[Share(name=name, calls=calls) for name, calls in reasons.most_common(MAX_REASONS)],
        running=sum(calls.calls for calls in running),
        running_seconds=running_seconds,
    )
