"""These alerts concern the MariaDB servers, their data, and the statements that clients run."""

from wolfscale.api.findings.texts.alert import Alert, error, info, warning
from wolfscale.api.models import SKIPPED_CHANGES


class Databases(Alert):
    """These alerts say that a MariaDB server does not serve, lags, or has wrong data."""

    FAILED = error(
        "MariaDB on {node} failed{more}",
        "read the node's messages and MariaDB's error log on {node}, remove the cause, and restart the node",
    )
    STOPPED = error(
        "MariaDB on {node} is stopped: {reason}",
        "wait: {node} starts it again. If this repeats, read the node's messages and MariaDB's error log, "
        "which is server/mysql.err in the data directory of a managed server",
        note="Do not start MariaDB by hand.",
    )
    RECOVERING = info(
        "MariaDB on {node} is recovering: {reason}",
        "wait, or do what the reason says. The server gets the rest of the log only while a majority is up",
        note="If [an external server](import.md#turn-a-server-into-a-cluster) is not ready, "
        "`wolfscale validate` prints the missing commands.",
    )
    NOT_READY = info(
        "MariaDB on {node} is not ready for clients, and was last in state '{state}'",
        "wait while the node starts, recovers or changes its role. If this lasts, read the node's messages",
    )
    DIFFERS = error(
        "{table} differs on {nodes}",
        "run `wolfscale verify DATABASE.TABLE` to see the rows, and add `--repair` to make them equal",
        note="See [how to repair a difference](troubleshooting.md#repair-a-difference).",
    )
    DISPUTED = DIFFERS.with_step(
        "nobody can tell which copy is right, so all are kept. Start any member that is down, or decide "
        "with `wolfscale verify --repair --from MEMBER`",
        case="If no copy has a majority",
    )
    CONFLICT = error(
        "{node} could not apply a change of {tables}, since its data differs from the leader's",
        "start any member that is down. The leader compares all copies, and a member that is shown to be "
        "wrong is repaired",
        note="The follower applies as much as it can, and continues with the log. Look for the cause, such "
        "as a write directly on one MariaDB.",
    )
    OWN_COPY_KEPT = error(
        "{node} keeps its own copy of {tables}, since the leader's may be wrong",
        "start any member that is down, so that the leader compares all copies. Or decide with "
        "`wolfscale verify --repair --from MEMBER`",
        note="This follows a crash or a forced recovery. See "
        "[how to choose a copy](troubleshooting.md#when-no-copy-has-a-majority).",
    )
    OWN_RESULT = warning(
        "{node} must fetch {tables} from the leader, since DDL may have had another result there",
        "wait: it serves reads again when it has the leader's rows",
        note="A stored program has usually [built that DDL](refused.md#ddl-that-the-proxy-does-not-see). "
        "The member's messages say what is unsafe about it.",
    )
    OWN_RESULT_SERVED = error(
        "{node} leads with its own result of DDL on {tables}, which the lost leader may have had otherwise",
        "start the member that led before, which then leads again with its result. Or keep this one's with "
        "`wolfscale verify --repair --from MEMBER`",
        note="The leader was lost before any follower had "
        "[fetched the table](refused.md#ddl-that-the-proxy-does-not-see).",
    )
    SKIPPED = error(
        SKIPPED_CHANGES,
        "check that data. Any other member keeps its own copy, which `wolfscale verify --repair --from "
        "MEMBER` gives to all. Then clear this error with `wolfscale accept-skipped`",
        note="Follow [the steps after a forced recovery](troubleshooting.md#after-a-forced-recovery). "
        "SEQUENCE is the last part of the change's GTID. Until the error is cleared, a member that needs a "
        "clone may wait, and every repair by hand needs `--from`.",
    )
    CORRUPT = error(
        "{node} has corrupt files of {tables}",
        "check its disk and memory. It fetches these tables once a member with a sound copy leads",
        note="Begin with `journalctl -k`. A read that meets a corrupt page on a follower is repeated on the "
        "leader, unless it has returned rows already or is in a read-only transaction. On the leader, "
        "clients get MariaDB's error until leadership has moved.",
    )
    APPLY_FAILS = error(
        "MariaDB on {node} keeps failing to apply a transaction{more}",
        "free the disk space, memory or lock that it needs. If a table is the cause, it is repaired "
        "automatically",
        note="A full or damaged table is repaired after ten retries.",
    )
    WAITS = warning(
        "MariaDB on {node} waits: {reason}",
        "the server continues by itself once the cause is gone. If the wait lasts, remove the cause",
        note="`journalctl -u wolfscale-node -g waiting` shows when the wait began.",
    )
    COPY_NEEDED = warning(
        "{node} needs a copy of another member's data{more}",
        "the member repairs its tables or takes a clone by itself. If no other member's MariaDB serves, "
        "start one. If an attempt has failed, remove the cause",
        note="See [the reasons for a copy](#reasons-for-a-copy).",
    )
    CLONING = info(
        "{node} is cloning the data{more}",
        "wait: it serves when the clone is complete",
        note="Restart neither this member nor its donor, or the clone starts over.",
    )
    LOCKED = warning(
        "replication waits for a lock of {session} on the MariaDB of {node}; the wait has lasted {time}",
        "a backup or a long statement releases the lock when it ends. To end the wait now, stop that "
        "program, or KILL its session by the Id in SHOW WOLFSCALE SESSIONS, not by the connection id",
        note="Writes continue. The alert's id is usually the session's `Reader_id` on this `Reader_node`. "
        "**Do not give that id to `KILL`**, which would take it for a connection of the leader.",
    )
    FLOW_CONTROL = warning(
        "flow control delays commits for {share} of the time, since every follower is behind",
        "the followers apply more slowly than clients write. Check their disks and load, or write less. "
        "flow_control_lag_ms in [cluster] sets the limit",
        note="[Flow control](how-it-works.md#lag-and-flow-control) keeps a failover short. Find heavy "
        "writers with `wolfscale top --sort rows`.",
    )
    LAGS = warning(
        "MariaDB on {node} is {lag} behind{more}",
        "its clients' reads wait, or run on the leader. Look on {node} for long-running statements that "
        "hold locks, for tables without a primary key, and for a slow disk",
        note="The alert appears above 10 s or 1,000 transactions. `SET wolfscale_node = 'NODE'` and "
        "`SHOW PROCESSLIST` show the follower's statements.",
    )
    LAGS_IN_DDL = warning(
        "MariaDB on {node} is {lag} behind while it changes the schema of {tables}",
        "wait: it catches up afterwards. Meanwhile its clients' reads wait, or run on the leader",
        note="Status shows [its progress](alerts.md#phases-of-a-schema-change).",
    )


class Statements(Alert):
    """These alerts concern statements that are unsafe in a cluster."""

    PROTECTED_VARIABLE_SET = error(
        "a stored program has set a protected variable such as sql_log_bin, so the members' data may differ",
        "find the account and the variables in the node's messages, remove the SET from the program, and "
        "run `wolfscale verify`. See docs/refused.md",
        note="The program may have changed rows on the leader alone. Run "
        "`wolfscale verify --repair --from MEMBER` with the member that led then, and "
        "[do that soon](refused.md#detected-changes-of-protected-variables), before the followers outvote "
        "it. The alert stays while it is among the node's last 200 events.",
    )
    UNSAFE_PROGRAM = warning(
        "the stored program {program} has a statement that is unsafe in a cluster: {reason}",
        "remove that statement, or drop the program. docs/refused.md says what happens if it runs",
        note="If [the program](refused.md#inside-a-stored-program) "
        "[writes in another time zone](refused.md#writes-in-another-time-zone), create it again for the "
        "global zone, and rebuild the named table.",
    )
    REFUSED = info(
        "this node has refused {statements} in the last {time}",
        "read the reason in the client's error. docs/refused.md lists what a cluster refuses",
        note="These statements were not run. `wolfscale top --sort errors` shows those that fail most often.",
    )
