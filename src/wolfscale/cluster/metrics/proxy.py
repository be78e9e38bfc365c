"""These metrics describe the proxy, summed over a node's workers."""

from wolfscale.api.models import ProxyStatus
from wolfscale.cluster.metrics.metric import Metric, Sample, Samples, counter, gauge

SESSIONS = gauge("proxy_sessions", "Clients that are connected.")

_STATEMENTS = counter("proxy_statements", "Statements that were run, by whose MariaDB ran them.", "target")
_CLASSIFIED = counter(
    "proxy_classifications", "Statements that were classified: from the cache, or parsed.", "source"
)

COUNTERS: dict[str, tuple[Metric, tuple[str, ...]]] = {
    "sessions_total": (counter("proxy_sessions_accepted", "Clients that were accepted."), ()),
    "sessions_failed": (counter("proxy_sessions_failed", "Sessions that a bug of WolfScale ended."), ()),
    "log_ins_failed": (counter("proxy_log_ins_failed", "Logins that were refused or broken off."), ()),
    "refused_connections": (
        counter("proxy_connections_refused", "Clients refused because too many were connected."),
        (),
    ),
    "local_statements": (_STATEMENTS, ("local",)),
    "leader_statements": (_STATEMENTS, ("leader",)),
    "relayed_statements": (
        counter("proxy_relayed_statements", "Statements that took the engine's fast path."),
        (),
    ),
    "planned_reads": (
        counter("proxy_planned_reads", "Reads that reused the route of their session's previous read."),
        (),
    ),
    "split_transactions": (
        counter(
            "proxy_split_transactions", "Transactions that tried to read locally before their first write."
        ),
        (),
    ),
    "snapshots_retaken": (
        counter("proxy_snapshots_retaken", "Further tries of transactions for equal snapshots."),
        (),
    ),
    "local_transaction_reads": (
        counter(
            "proxy_local_transaction_reads", "Reads before a transaction's first write that ran locally."
        ),
        (),
    ),
    "refused_statements": (
        counter("proxy_refused_statements", "Statements refused because the servers would differ."),
        (),
    ),
    "programs_cut_loose": (
        counter(
            "proxy_programs_cut_loose",
            "Sessions ended since a stored program set sql_log_bin or the like: data may differ.",
        ),
        (),
    ),
    "misjudged_reads": (
        counter("proxy_misjudged_reads", "Statements taken for reads that the replica refused."),
        (),
    ),
    "local_failures": (
        counter("proxy_local_failures", "Reads that went to the leader since the local MariaDB failed."),
        (),
    ),
    "stale_reads": (
        counter("proxy_stale_reads", "Reads that gave up waiting for the local MariaDB."),
        (),
    ),
    "lagging_reads": (
        counter("proxy_lagging_reads", "Reads that went to the leader since the local MariaDB lagged."),
        (),
    ),
    "leader_connections": (counter("proxy_leader_connections", "Connections made to the leader."), ()),
    "released_connections": (
        counter("proxy_released_connections", "Connections to MariaDB that idle sessions have given back."),
        (),
    ),
    "reused_connections": (
        counter(
            "proxy_reused_connections", "Connections to MariaDB that new sessions took over from ended ones."
        ),
        (),
    ),
    "transactions_lost": (
        counter("proxy_transactions_lost", "Open transactions that a change of leader ended (1213)."),
        (),
    ),
    "transactions_replayed": (
        counter("proxy_transactions_replayed", "Open transactions that continued on a new leader."),
        (),
    ),
    "replays_failed": (
        counter("proxy_replays_failed", "Replays of transactions that were given up; the log says why."),
        (),
    ),
    "outcomes_unknown": (
        counter("proxy_outcomes_unknown", "Statements whose outcome is unknown."),
        (),
    ),
    "outcomes_found": (
        counter("proxy_outcomes_found", "Commits that a lost leader did not confirm, and the log did."),
        (),
    ),
    "classified_from_cache": (_CLASSIFIED, ("cache",)),
    "classified_anew": (_CLASSIFIED, ("parsed",)),
    "unparsed_reads": (
        counter("proxy_unparsed_reads", "Reads that were left to the leader for lack of time to parse them."),
        (),
    ),
    "parser_waits": (counter("proxy_parser_waits", "Queries that waited for time to parse them."), ()),
}
"""This table maps the name of each proxy worker counter to its metric and label values."""

METRICS = (SESSIONS, *dict.fromkeys(metric for metric, _ in COUNTERS.values()))


def proxy_samples(status: ProxyStatus) -> Samples:
    """Yield the metric samples for a node's proxy; a counter that no worker has reported is 0."""
    yield Sample(SESSIONS, status.sessions)
    for name, (metric, labels) in COUNTERS.items():
        yield Sample(metric, status.counters.get(name, 0), labels)
