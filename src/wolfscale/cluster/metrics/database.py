"""These metrics describe a node's MariaDB: its state and position, and its role changes and their cost."""

from wolfscale.api.models import VerificationStatus
from wolfscale.cluster.metrics.metric import Sample, Samples, counter, gauge, info, states
from wolfscale.replication.lifecycle.statistics import LifecycleStatistics
from wolfscale.replication.members.notice import MemberNotice, Soundness
from wolfscale.replication.members.steps import DatabaseState

UP = gauge("mariadb_up", "1 while the server's process runs.")
STATE = states("mariadb_state", "What the server is doing.")
VERSION = info("mariadb", "The server's version.")
WRITABLE = gauge("mariadb_writable", "1 while the server accepts writes.")
APPLIED = gauge(
    "mariadb_applied_sequence", "GTID sequence of the newest transaction that the server has applied."
)
APPLIED_INDEX = gauge(
    "mariadb_applied_index", "Log index of the newest transaction that the server has applied."
)
COMMITTED = gauge("mariadb_committed_sequence", "GTID sequence of the newest transaction known as committed.")
LAG = gauge("mariadb_lag_groups", "Committed transactions that the server has not applied.")
LAG_SECONDS = gauge(
    "mariadb_lag_seconds",
    "How long ago the oldest transaction was committed that the server has not applied.",
)
SETTLED = gauge("mariadb_settled_index", "Log index up to which the server's own data survives a power cut.")

PROMOTIONS = counter("promotions", "Times that the server became primary.")
PROMOTION_SECONDS = counter("promotion_seconds", "Seconds that all promotions took.")
DEMOTIONS = counter("demotions", "Times that the server stopped being primary: planned, or killed.", "kind")
RECOVERIES = counter("recoveries", "Times that the server was started and its position found.")
RECOVERY_SECONDS = counter("recovery_seconds", "Seconds that all recoveries took.")
CLONES = counter("clones", "Times that the server's data was replaced by a peer's.")
CLONE_BYTES = counter("clone_bytes", "Bytes received in copies of a peer's data.")
CLONE_SECONDS = counter("clone_seconds", "Seconds that all copies of a peer's data took.")
CLONES_FAILED = counter("clones_failed", "Copies of a peer's data that failed.")
CLONES_GIVEN = counter("clones_given", "Copies of this node's data that were sent to peers.")
REPAIRS = counter("repairs", "Times that tables were compared with the leader's, and made equal.")
REPAIR_BYTES = counter("repair_bytes", "Bytes received from the leader in repairs.")
REPAIR_SECONDS = counter("repair_seconds", "Seconds that all repairs took.")
EQUAL_AT = gauge("verify_equal_timestamp_seconds", "When all members' data was last found equal; 0 if never.")
DIFFERING = gauge("verify_differing_tables", "Tables and databases that differ between members, up to 20.")
SKIPPED = gauge("last_resorts_unaccepted", "Forced recoveries that skipped changes, and await an operator.")
SOUND = gauge("mariadb_data_sound", "1 unless a table of this server is corrupt, wrong or disputed.")
FAILURES = counter(
    "mariadb_role_failures", "Recoveries, clones, promotions and other database tasks that failed."
)

METRICS = (
    *(UP, STATE, VERSION, WRITABLE, APPLIED, APPLIED_INDEX, COMMITTED, LAG, LAG_SECONDS, SETTLED),
    *(PROMOTIONS, PROMOTION_SECONDS, DEMOTIONS, RECOVERIES, RECOVERY_SECONDS),
    *(CLONES, CLONE_BYTES, CLONE_SECONDS, CLONES_FAILED, CLONES_GIVEN, FAILURES),
    *(REPAIRS, REPAIR_BYTES, REPAIR_SECONDS, EQUAL_AT, DIFFERING, SOUND, SKIPPED),
)


def database_samples(notice: MemberNotice, lag_seconds: float | None) -> Samples:
    """Yield the metric samples for the state, position and lag of a node's MariaDB."""
    yield Sample(UP, notice.process_id != 0)
    yield Sample(STATE, {state.value: state is notice.state for state in DatabaseState})
    if notice.server_version:
        yield Sample(VERSION, {"version": notice.server_version})
    yield Sample(SOUND, notice.soundness is Soundness.SOUND)
    yield Sample(SKIPPED, len(notice.last_resorts.unaccepted) if notice.last_resorts else 0)
    yield Sample(WRITABLE, notice.writable)
    yield Sample(APPLIED, notice.applied_sequence)
    yield Sample(APPLIED_INDEX, notice.applied_index)
    yield Sample(COMMITTED, notice.committed_sequence)
    yield Sample(LAG, max(0, notice.committed_sequence - notice.applied_sequence))
    if lag_seconds is not None:
        yield Sample(LAG_SECONDS, lag_seconds)
    yield Sample(SETTLED, notice.settled_index)


def lifecycle_samples(counted: LifecycleStatistics) -> Samples:
    """Yield the metric samples for the promotions, demotions, recoveries and clones of a node's MariaDB."""
    yield Sample(PROMOTIONS, counted.promotions)
    yield Sample(PROMOTION_SECONDS, counted.promotion_seconds)
    yield Sample(DEMOTIONS, counted.demotions_planned, ("planned",))
    yield Sample(DEMOTIONS, counted.demotions_forced, ("forced",))
    yield Sample(RECOVERIES, counted.recoveries)
    yield Sample(RECOVERY_SECONDS, counted.recovery_seconds)
    yield Sample(CLONES, counted.clones)
    yield Sample(CLONE_BYTES, counted.clone_bytes)
    yield Sample(CLONE_SECONDS, counted.clone_seconds)
    yield Sample(CLONES_FAILED, counted.clones_failed)
    yield Sample(CLONES_GIVEN, counted.clones_given)
    yield Sample(FAILURES, counted.failures)
    yield Sample(REPAIRS, counted.repairs)
    yield Sample(REPAIR_BYTES, counted.repair_bytes)
    yield Sample(REPAIR_SECONDS, counted.repair_seconds)


def verification_samples(found: VerificationStatus) -> Samples:
    """Yield the metric samples for the comparisons of the members' data."""
    yield Sample(EQUAL_AT, found.equal_at or 0)
    yield Sample(DIFFERING, len(found.differing))
