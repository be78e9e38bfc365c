"""These alerts concern the machines' disks, processors, clocks and certificates."""

from wolfscale.api.dashboard_models import Severity
from wolfscale.api.findings.texts.alert import Alert, error, info, warning
from wolfscale.common.reports.deadly_statements import DEADLY

_MORE_CORES = "give the node more cores, raise its CPU limit, or move other programs off the machine"
_RENEW = (
    "replace that file, which tls_cert or tls_ca names, and its key. The node reads them without a restart"
)


class Machines(Alert):
    """These alerts say that a machine lacks a resource, or is set up wrongly."""

    LOG_UNWRITABLE = error(
        "{node} cannot write its log: {reason}",
        "make room on that disk, or repair it. The member acknowledges no commit until then, and tries "
        "again every second",
        note="See [what to do about a full disk](troubleshooting.md#a-disk-is-full).",
    )
    DISK_LOW = warning(
        "the disk of {node} is nearly full: {free} MiB of {total} MiB are left",
        "make room, enlarge the disk, or lower retention_hours or max_size_mb in [wal]. With a full disk "
        "this member would store no commits",
        note="Less than 10 % is free, or 3 % for an error. `du -sh /var/lib/wolfscale/node/*` shows what "
        "takes the space. **Delete nothing in `mysql/` or `wal/`.**",
    )
    DISK_FULL = DISK_LOW.with_severity(Severity.ERROR)
    LOG_HELD = warning(
        "the log on {nodes} exceeds its limits, because {node} still needs its oldest transactions",
        "wait if {node} is being cloned or repaired, or catches up. Otherwise get its MariaDB to apply the "
        "log, or remove the member. Lowering the limits in [wal] frees nothing meanwhile",
        note="[The log grows](operations.md#the-log) until then, and can fill the disks.",
    )
    NO_ROOM_FOR_CLONE = warning(
        "the disk of {node} has no room for a clone: it lacks {amount} MiB",
        "make room, enlarge the disk, or set max_size_mb in [wal]. A member that needs a clone keeps its "
        "old data until the clone is complete",
    )
    LOG_UNSYNCED = warning(
        "the log is not synced on {nodes}, so a power cut can lose acknowledged commits",
        "set fsync = true in [wal], and restart these nodes one at a time",
    )
    RENAMES_UNSYNCED = info(
        "MariaDB on {nodes} keeps its data on {file_system}, where a power cut during DDL can damage that "
        "statement's tables",
        "keep MariaDB's data on ext4, or on XFS with the mount option dirsync",
        note="A plain MariaDB has the same risk, and a damaged table is repaired from another member. Stop "
        "the node before you mount XFS anew.",
    )
    DEADLY_STATEMENT = warning(
        DEADLY + ": digest {digest}, sent by {client} through {node}: {statement}",
        "it was not sent to a third server, but its client may send it again. Look for the cause in "
        "MariaDB's error logs and the kernel's messages, and correct a statement that crashes MariaDB or "
        "takes all memory",
        note="The statement [may have ended these servers](how-it-works.md#a-statement-that-ends-servers). "
        "The client's error and the node's messages name the same digest. A statement that merely ran beside "
        "the cause on both servers fails in the same way. The alert ends after 15 minutes.",
    )
    TASK_FAILED = warning(
        "a task of {node} has failed {times}: {task} ({error})",
        "the task starts again by itself, and its work waits meanwhile. Find the traceback in the node's "
        "messages, and remove the cause or report a bug",
        note="The node keeps serving, and restarts the task within a minute. The alert ends 15 minutes "
        "after the last failure.",
    )
    WORKERS_SATURATED = warning(
        "{node} has {saturated_workers} out of {number}, so statements queue: the busiest is {load}",
        "if the machine has idle cores, raise workers in [proxy] and restart the node. Otherwise give it "
        "more cores, or send clients to other nodes",
        note="[Proxy workers](configuration.md#proxy-workers) are the processes that serve clients.",
    )
    FEW_WORKERS_SATURATED = WORKERS_SATURATED.with_step(
        "let the busiest clients use more connections, since a session stays with its worker",
        case="If most workers are not saturated",
    )
    WORKER_WITHOUT_CORE = WORKERS_SATURATED.with_step(
        _MORE_CORES, case="If the busiest is waiting for a core"
    )
    PROCESS_SATURATED = warning(
        "the process of {node} is saturated: it is {load}",
        "it handles every commit and HTTP request on one core. Write more rows in each transaction, send "
        "HTTP requests to other nodes, or use faster cores",
        note="`wolfscale top --sort calls_per_second` finds frequent small writes.",
    )
    PROCESS_WITHOUT_CORE = PROCESS_SATURATED.with_step(_MORE_CORES, case="If it is waiting for a core")
    SLOW_COMMITS = warning(
        "commits are slow, and take about {time} ms",
        "each commit waits for the disks of a majority, and for the network. Check the metric "
        "wolfscale_wal_fsync_seconds, the round trips between the machines, and their load",
        note="Most recent commits took more than 250 ms.",
    )
    CLOCKS_DIFFER = warning(
        "the clock of {node} is {time} {ahead_of_or_behind} that of {other}",
        "run chrony or systemd-timesyncd on every machine. NOW() follows the leader's clock, so it would "
        "jump at a failover",
        note="No data is at risk. Check the clocks with `timedatectl`.",
    )
    CERTIFICATE_REFUSED = warning(
        "{node} keeps its former certificate: {reason}",
        "correct the files, or put the former ones back. Until then, do not restart the node",
        note="Check [the new files](operations.md#renew-certificates) with `wolfscale validate`.",
    )
    SECRET_NEEDED = info(
        "the cluster's secret is being changed, and the previous one is still needed by {users}",
        "give each member and proxy the new secret and each HTTP client a new token, and finish or cancel an "
        "import. Keep previous_secret until then",
        note="An HTTP client is named for an hour after its last request with a previous token.",
    )
    SECRET_CAN_GO = info(
        "the previous secret can go, since no member, connected proxy or import needs it; it is still valid "
        "on {nodes}",
        "make sure that all clients have the new tokens and tls-authority.pem. Then remove previous_secret "
        "and restart, one machine at a time",
        note="See [how to change the secret](operations.md#change-the-secret-or-the-nodes-password).",
    )
    CERTIFICATE_EXPIRED = error(
        "a certificate of {node} has expired: {file_and_date}",
        _RENEW,
        note="New connections that verify the certificate fail.",
    )
    CERTIFICATE_EXPIRES = warning(
        "a certificate of {node} expires in {time}: {file_and_date}",
        _RENEW,
        note="Check [the new files](operations.md#renew-certificates) with `wolfscale validate`.",
    )
