"""Each row is a situation with its finding. The warnings are in `warning_rows`."""

from tests.api.situations import (
    ERROR,
    GIB,
    HEALTHY,
    INFO,
    LED,
    NOW,
    WARNING,
    Row,
    backed_up,
    database,
    down,
    importing,
    outdated,
    suspect_until,
    with_member,
    with_settings,
    with_version,
    without_successor,
)
from tests.api.warning_rows import WARNING_ROWS
from tests.support.statuses import follower, member, node
from wolfscale.api.models import (
    CloneStatus,
    DatabaseState,
    DatabaseStatus,
    DifferingStatus,
    HostStatus,
    LogStatus,
    OptionStatus,
    VerificationStatus,
)


def with_both_secrets(status=None, **host):
    """Return a cluster whose members all have a new secret and the previous one."""
    status = status or node()
    both = HostStatus(secret_fingerprint="new", previous_secret_fingerprint="old", **host)
    return status.model_copy(
        update={"members": tuple(one.model_copy(update={"host": both}) for one in status.members)}
    )


_REFUSED = {"file": "/a.pem", "subject": "", "serial": "", "ends": 0, "refusal": "why"}

ROWS: list[Row] = [
    (
        "refused certificate",
        with_member(2, host=HostStatus(certificates=[_REFUSED])),
        WARNING,
        "node-2 keeps its former certificate: why",
        "do not restart",
    ),
    (
        "secret of one",
        with_member(2, host=with_both_secrets().members[1].host),
        INFO,
        "still needed by node-1 and node-3",
        "Keep previous_secret",
    ),
    (
        "secret of an import",
        with_both_secrets(importing()),
        INFO,
        "still needed by the import",
        "cancel an import",
    ),
    (
        "secret of a client",
        with_both_secrets(previous_secret_users=("x",)),
        INFO,
        "still needed by x",
        "new token",
    ),
    (
        "secret can go",
        with_both_secrets(),
        INFO,
        "valid on node-1, node-2 and node-3",
        "remove previous_secret",
    ),
    ("first backup", backed_up(restorable_to=None), INFO, "no backup is known yet", "wait"),
    ("no backup", backed_up(restorable_to=None, problem="x"), ERROR, "no backup is known, so", "store"),
    ("stale log", backed_up(log_stale_at=NOW - 1), ERROR, "lacks the last 15 minutes", "store"),
    ("stopped import", importing(problem="x", stopped=True), ERROR, "has stopped: x", "import resume"),
    ("differing import", importing(differing=("shop.t",)), ERROR, "source: shop.t", "import compare"),
    ("replaced", node().model_copy(update={"replaced": "x"}), ERROR, "no clients: x", "wolfscale backup"),
    ("gap", backed_up(gaps=1), INFO, "has a gap", "backup list"),
    ("once suspect", suspect_until(NOW - 901), INFO, "UTC may differ in shop.t: why", "another time"),
    ("undeleted", backed_up(undeleted="denied"), INFO, "are not deleted: denied", "own rules"),
    (
        "data differs",
        node().model_copy(
            update={
                "verification": VerificationStatus(
                    differing=(DifferingStatus(name="a.b", members=("node-2",)),)
                )
            }
        ),
        ERROR,
        "a.b differs on node-2",
        "--repair",
    ),
    (
        "data differs on a minority",
        node().model_copy(
            update={
                "verification": VerificationStatus(
                    differing=(DifferingStatus(name="a.b", members=("node-2",), sound=("node-1", "node-3")),)
                )
            }
        ),
        ERROR,
        "a.b differs on node-2",
        "to see the rows",
    ),
    (
        "a harmless option",
        with_member(
            2,
            database=DatabaseStatus(
                state=DatabaseState.REPLICA,
                option_effects=(
                    OptionStatus(option="x", effect="it is idle", remedy="unset it", harmful=False),
                ),
            ),
        ),
        INFO,
        "the option x is set on node-2: it is idle",
        "unset it",
    ),
    (
        "a table is corrupt",
        with_member(
            2,
            database=DatabaseStatus(
                state=DatabaseState.REPLICA, concerns=[{"name": "a.b", "cause": "corruption"}]
            ),
        ),
        ERROR,
        "node-2 has corrupt files of a.b",
        "disk",
    ),
    (
        "a change does not fit",
        with_member(
            2,
            database=DatabaseStatus(
                state=DatabaseState.REPLICA, concerns=[{"name": "a.b", "cause": "conflict"}]
            ),
        ),
        ERROR,
        "node-2 could not apply a change of a.b, since its data differs from the leader's",
        "compares",
    ),
    (
        "an event may have run",
        with_member(1, database=DatabaseStatus(state=DatabaseState.PRIMARY, doubtful_events=("shop.bonus",))),
        WARNING,
        "may have run just before a failover or a restore: shop.bonus",
        "ALTER EVENT",
    ),
    (
        "renames are not synced",
        with_member(2, database=DatabaseStatus(state=DatabaseState.REPLICA, unsynced_file_system="xfs")),
        INFO,
        "MariaDB on node-2 keeps its data on xfs, where a power cut during DDL can damage",
        "dirsync",
    ),
    (
        "the leader has its own result of DDL",
        with_member(
            1,
            database=DatabaseStatus(
                state=DatabaseState.PRIMARY, concerns=[{"name": "a.b", "cause": "unsafe DDL"}]
            ),
        ),
        ERROR,
        "node-1 leads with its own result of DDL on a.b",
        "--from MEMBER",
    ),
    (
        "a copy is kept",
        with_member(
            2,
            database=DatabaseStatus(
                state=DatabaseState.REPLICA, concerns=[{"name": "a.b", "cause": "omission", "kept": True}]
            ),
        ),
        ERROR,
        "node-2 keeps its own copy of a.b, since the leader's may be wrong",
        "--from MEMBER",
    ),
    (
        "a forced recovery has skipped changes",
        node().model_copy(
            update={
                "verification": VerificationStatus(skipped=[{"id": "a", "member": "node-2", "sequence": 7}])
            }
        ),
        ERROR,
        "a forced recovery on node-2 may have skipped changes of any table, from sequence 7 on",
        "wolfscale accept-skipped",
    ),
    (
        "an error repeats",
        with_member(2, database=DatabaseStatus(state=DatabaseState.REPLICA, reason="full", apply_retries=3)),
        ERROR,
        "MariaDB on node-2 keeps failing to apply a transaction: full",
        "disk space",
    ),
    (
        "quorum lost",
        node(leader=None, members=down(2, 3)),
        ERROR,
        "nothing can be written: 1 of 3 voters is up, and an election needs 2",
        "start node-2 and node-3",
    ),
    (
        "cut off from the leader alone",
        follower().model_copy(
            update={"leader": None, "members": (*down(1)[:2], member(3).model_copy(update={"leader": LED}))}
        ),
        ERROR,
        "node-2 does not hear from node-1, which leads node-3, so only the clients of node-2 cannot write",
        "the network between node-2 and node-1",
    ),
    ("election", node(leader=None), ERROR, "no leader is known", "an election takes a second or two"),
    (
        "leader cannot write",
        with_member(1, writable=False, database=database(DatabaseState.STOPPED, "it crashed")),
        ERROR,
        "node-1 leads, but its MariaDB is in state 'stopped'",
        "transfer leadership",
    ),
    (
        "leader silent",
        node(members=down(1)),
        ERROR,
        "node-1 leads, but is not responding",
        "elect a new leader",
    ),
    (
        "failed",
        with_member(2, database=database(DatabaseState.FAILED, "no room")),
        ERROR,
        "MariaDB on node-2 failed: no room",
        "error log on node-2",
    ),
    (
        "crash loop",
        with_member(2, database=database(DatabaseState.STOPPED, "exit code 1")),
        ERROR,
        "MariaDB on node-2 is stopped: exit code 1",
        "server/mysql.err",
    ),
    (
        "cloning",
        with_member(
            2,
            database=database(
                DatabaseState.CLONING,
                clone=CloneStatus(donor="node-1", phase="receiving", received_bytes=5 << 20),
            ),
        ),
        INFO,
        "from node-1 (receiving, 5 MiB received)",
        "wait",
    ),
    (
        "cloning with an estimate",
        with_member(
            2,
            database=database(
                DatabaseState.CLONING,
                clone=CloneStatus(
                    donor="node-1",
                    phase="receiving",
                    received_bytes=5 << 20,
                    total_bytes=GIB,
                    seconds_left=180,
                ),
            ),
        ),
        INFO,
        "(receiving, 5 of 1024 MiB received, 3 minutes left)",
        "wait",
    ),
    (
        "recovering without a reason",
        with_member(2, database=database(DatabaseState.RECOVERING)),
        INFO,
        "MariaDB on node-2 is not ready for clients, and was last in state 'recovering'",
        "wait",
    ),
    (
        "recovering",
        with_member(2, database=database(DatabaseState.RECOVERING, "the log is behind")),
        INFO,
        "MariaDB on node-2 is recovering: the log is behind",
        "majority",
    ),
    ("learner", with_member(3, suffrage="learner"), INFO, "node-3 has no vote yet", "has caught up"),
    (
        "no successor",
        without_successor(*HEALTHY[1:]),
        ERROR,
        "no other member could take over from node-1",
        "Do not stop node-1",
    ),
    (
        "witnesses only",
        without_successor(member(2, suffrage="witness"), member(3, suffrage="witness")),
        ERROR,
        "no other member could take over from node-1",
        "start another voter that has a MariaDB",
    ),
    (
        "log full",
        node().model_copy(update={"log": LogStatus(problem="no room on /x")}),
        ERROR,
        "node-1 cannot write its log: no room on /x",
        "make room",
    ),
    (
        "log of another member full",
        with_member(2, host=HostStatus(log_problem="no room on /x")),
        ERROR,
        "node-2 cannot write its log: no room on /x",
        "make room",
    ),
    (
        "disk full",
        with_member(2, host=HostStatus(disk_total_bytes=100 * GIB, disk_free_bytes=GIB)),
        ERROR,
        "the disk of node-2 is nearly full",
        "make room",
    ),
    (
        "expired",
        with_member(2, host=HostStatus(certificate_ends=NOW - 5)),
        ERROR,
        "a certificate of node-2 has expired",
        "tls_cert",
    ),
    (
        "untested series between the tested ones",
        with_version("11.4.9-MariaDB"),
        INFO,
        "but not with the series of 11.4.9-MariaDB on node-2",
        "use a tested series",
    ),
    (
        "outdated leader",
        with_member(1, writable=False, database=outdated()),
        ERROR,
        "node-1 leads with MariaDB 10.11 and cannot apply what 11.8 wrote",
        "start a member with MariaDB 11.8",
    ),
    (
        "refused release",
        with_member(2, host=HostStatus(old_members=("node-4",))),
        ERROR,
        "older than 0.7.0 are refused: node-4",
        "upgrade them to 0.7.0 first",
    ),
    (
        "older version",
        with_version("10.11.13-MariaDB-log"),
        INFO,
        "MariaDB 10.11.13 on node-2 is too old for parallel apply and two-phase ALTER",
        "upgrade it to 10.11.15 or later",
    ),
    ("older series", with_version("10.6.24-MariaDB"), INFO, "is too old for two-phase ALTER", "10.11.15"),
    (
        "defaults",
        with_settings("a", "b", values=("1", "1", "2"), follows_version=True),
        INFO,
        "in a: 1 on node-1 and node-2, 2 on node-3; and in b: 1 on",
        "finish the upgrade",
    ),
    ("alone", node(members=HEALTHY[:1]), INFO, "has only one voter", "start two more nodes"),
    (
        "two",
        node(members=HEALTHY[:2]),
        INFO,
        "tolerates no failure with 2 voters, just as it would with 1",
        "witness",
    ),
    (
        "four",
        node(members=(*HEALTHY, member(4))),
        INFO,
        "tolerates 1 failure with 4 voters, just as it would with 3",
        "witness",
    ),
    *WARNING_ROWS,
]
