"""Each proxy worker counts its sessions and statements."""

from dataclasses import dataclass, fields


@dataclass(slots=True)
class Statistics:
    """A worker keeps these counters from its start.

    Attributes:
        sessions: sessions that are open now.
        sessions_total: sessions that were accepted.
        sessions_failed: sessions that a bug in the proxy ended.
        log_ins_failed: logins that MariaDB refused or that broke off.
        refused_connections: clients turned away because too many were connected.
        local_statements: statements run on the local MariaDB.
        leader_statements: statements run on the leader's MariaDB.
        relayed_statements: statements of either kind that the relay forwarded without the session's task.
        planned_reads: reads that took the route of their session's previous read.
        split_transactions: transactions that tried to read on the local MariaDB before their first write.
        snapshots_retaken: further tries of such transactions for snapshots that are equal on both servers.
        local_transaction_reads: reads of such transactions that ran on the local MariaDB.
        refused_statements: statements that the proxy refused.
        programs_cut_loose: sessions ended because a stored program set a forbidden variable.
        misjudged_reads: statements classified as read-only that the local MariaDB refused (1290, 1792) and
            the leader ran.
        local_failures: reads that the local MariaDB could not serve and the leader ran.
        stale_reads: reads that gave up waiting for the local MariaDB and went to the leader.
        lagging_reads: reads that went to the leader because the local MariaDB lagged or was too stale.
        leader_connections: connections opened to the leader.
        released_connections: connections of idle sessions, closed because the worker held too many.
        reused_connections: pooled connections that a new session took.
        transactions_lost: transactions that got error 1213 because the leader changed.
        transactions_replayed: transactions that continued on a new leader.
        replays_failed: recorded transactions that could not be restored on a new leader.
        outcomes_unknown: statements that got error 1180.
        outcomes_found: commits that a lost leader did not confirm but that were found in the log.
        classified_from_cache: statements whose digest was cached.
        classified_anew: statements that had to be classified.
        unparsed_reads: reads that were left to the leader because the parse budget was used up.
        parser_waits: queries that waited for the parse budget instead.
    """

    sessions: int = 0
    sessions_total: int = 0
    sessions_failed: int = 0
    log_ins_failed: int = 0
    refused_connections: int = 0
    local_statements: int = 0
    leader_statements: int = 0
    relayed_statements: int = 0
    planned_reads: int = 0
    split_transactions: int = 0
    snapshots_retaken: int = 0
    local_transaction_reads: int = 0
    refused_statements: int = 0
    programs_cut_loose: int = 0
    misjudged_reads: int = 0
    local_failures: int = 0
    stale_reads: int = 0
    lagging_reads: int = 0
    leader_connections: int = 0
    released_connections: int = 0
    reused_connections: int = 0
    transactions_lost: int = 0
    transactions_replayed: int = 0
    replays_failed: int = 0
    outcomes_unknown: int = 0
    outcomes_found: int = 0
    classified_from_cache: int = 0
    classified_anew: int = 0
    unparsed_reads: int = 0
    parser_waits: int = 0

    def as_dict(self) -> dict[str, int]:
        """Return all counters by name."""
        return {item.name: getattr(self, item.name) for item in fields(self)}
