"""Each row is a situation whose finding is a warning."""

from tests.api.situations import (
    DAY,
    GIB,
    HEALTHY,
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
)
from tests.support.statuses import altering, node
from wolfscale.api.models import (
    AppliedStatus,
    DatabaseState,
    DatabaseStatus,
    DeadlyStatementStatus,
    DrillStatus,
    FailedTaskStatus,
    FailoverStatus,
    HostStatus,
    LoadStatus,
    LockStatus,
    OptionStatus,
    RaftRole,
)
from wolfscale.node.peers.links import LOSES_PACKETS

WARNING_ROWS: list[Row] = [
    (
        "a follower has its own result of DDL",
        with_member(
            2,
            database=DatabaseStatus(
                state=DatabaseState.REPLICA, concerns=[{"name": "a.b", "cause": "unsafe DDL"}]
            ),
        ),
        WARNING,
        "node-2 must fetch a.b from the leader",
        "serves reads again",
    ),
    ("stale backup", backed_up(backup_stale_at=NOW - 1), WARNING, "is 3 days old", "sound data"),
    ("failing upload", backed_up(problem="full"), WARNING, "fail on node-2: full", "tried again"),
    ("suspect", suspect_until(NOW - 900), WARNING, "any time since", "next backup"),
    (
        "suspect on a single node",
        suspect_until(NOW - 900).model_copy(update={"members": HEALTHY[:1]}),
        WARNING,
        "any time since",
        "wolfscale accept-data",
    ),
    (
        "failed drill",
        backed_up(failed_drill=DrillStatus(at=NOW - 900, seconds=9, outcome="failed")),
        WARNING,
        "failed 15 minutes ago",
        "/drills",
    ),
    (
        "lost source",
        importing(phase="following", problem="x"),
        WARNING,
        "cannot follow old:3306: x",
        "keeps trying",
    ),
    ("silent copy", importing(copy_silent_seconds=61.0), WARNING, "reported for 61 s", "import resume"),
    ("failed copy", importing(phase="copying", problem="x"), WARNING, "interrupted: x", "import resume"),
    ("two targets", backed_up(targets={"a": "/b", "b": ""}), WARNING, "/b on a, none on b", "[backup]"),
    (
        "another member is cut off from the leader",
        with_member(2, leader="", applied=AppliedStatus(sequence=1, lag_groups=5000)),
        WARNING,
        "node-2 does not hear from the leader node-1",
        "the network between node-2 and node-1",
    ),
    (
        "a proxy cannot reach the leader",
        with_member(2, host=HostStatus(proxy_problem="no response")),
        WARNING,
        "the proxy of node-2 cannot open sessions on the leader, so its clients cannot write: no response",
        "new connections to the leader's peer port",
    ),
    (
        "two other members are cut apart",
        node(
            members=(
                HEALTHY[0],
                HEALTHY[1].model_copy(update={"cannot_reach": (HEALTHY[2].id,)}),
                HEALTHY[2].model_copy(update={"cannot_reach": (HEALTHY[1].id,)}),
            )
        ),
        WARNING,
        "node-2 and node-3 are up, but cannot reach each other",
        "between 127.0.0.1:7401 and 127.0.0.1:7402",
    ),
    (
        "one other member cannot dial another",
        with_member(3, cannot_reach=(HEALTHY[1].id,)),
        WARNING,
        "node-3 is up, but its connections to node-2 fail",
        "node-3 can connect to 127.0.0.1:7401",
    ),
    (
        "joining",
        node(role=RaftRole.JOINING, leader=None, members=()),
        WARNING,
        "node-1 is not a member",
        "[cluster] peers and the secret",
    ),
    (
        "joining in vain",
        node(role=RaftRole.JOINING, leader=None, members=()).model_copy(update={"joining": "db2 is away"}),
        WARNING,
        "node-1 is not a member of a cluster yet: db2 is away",
        "[cluster] peers",
    ),
    (
        "promoting",
        node(
            members=(
                HEALTHY[0].model_copy(
                    update={"writable": False, "database": database(DatabaseState.PROMOTING)}
                ),
                *HEALTHY[1:],
            )
        ),
        WARNING,
        "node-1 leads, but its MariaDB is still promoting",
        "wait",
    ),
    (
        "witness leads",
        with_member(1, writable=False, suffrage="witness", database=database(DatabaseState.NONE)),
        WARNING,
        "node-1 leads, but is a witness",
        "start any voter that is down",
    ),
    (
        "member down",
        node(members=down(3)),
        WARNING,
        "node-3 (127.0.0.1:7402) has not been heard from for 2 minutes",
        "start WolfScale on node-3",
    ),
    (
        "member's port closed",
        with_member(3, unreachable="connection refused"),
        WARNING,
        "node-1 cannot reach node-3 (127.0.0.1:7402): connection refused. So node-3 does not get the log",
        "connect to its peer port",
    ),
    (
        "large packets lost",
        with_member(3, unreachable=LOSES_PACKETS),
        WARNING,
        "node-1 cannot reach node-3 (127.0.0.1:7402): it responds, but large packets to it are lost",
        "repair the network",
    ),
    (
        "no margin",
        node(members=down(3)),
        WARNING,
        "has a majority, but would stop taking writes if another voter failed: 2 of 3 voters are up",
        "start node-3",
    ),
    (
        "leader without a majority",
        node(members=down(2, 3)),
        WARNING,
        "the leader lacks a majority, so commits wait: 1 of 3 voters is up",
        "start node-2 and node-3",
    ),
    (
        "clone needed",
        with_member(2, database=database(DatabaseState.CLONE_NEEDED, "diverged: x")),
        WARNING,
        "node-2 needs a copy of another member's data: diverged: x",
        "by itself",
    ),
    (
        "replica that cannot go on",
        with_member(2, database=database(DatabaseState.REPLICA, "error 1114: full")),
        WARNING,
        "MariaDB on node-2 waits: error 1114: full",
        "by itself",
    ),
    (
        "backup on the leader",
        with_member(
            1,
            database=DatabaseStatus(
                state=DatabaseState.PRIMARY,
                lock=LockStatus(connection_id=7, user="backup", host="localhost", seconds=90.0),
            ),
        ),
        WARNING,
        "writes wait for a lock of connection 7 (backup@localhost) on the MariaDB of node-1; the wait has "
        "lasted 90 s",
        "KILL",
    ),
    (
        "backup on a follower",
        with_member(2, database=DatabaseStatus(state=DatabaseState.REPLICA, lock=LockStatus())),
        WARNING,
        "replication waits for a lock of a session on the MariaDB of node-2",
        "the Id in SHOW WOLFSCALE SESSIONS",
    ),
    (
        "lag",
        with_member(3, applied=AppliedStatus(sequence=50, lag_groups=5000)),
        WARNING,
        "MariaDB on node-3 is 5000 transactions behind",
        "primary key",
    ),
    (
        "lag of one long statement",
        with_member(3, applied=AppliedStatus(sequence=50, lag_groups=1, lag_seconds=45.0)),
        WARNING,
        "MariaDB on node-3 is 45 s and 1 transaction behind",
        "long-running statements",
    ),
    (
        "lag of a schema change",
        altering(with_member(3, applied=AppliedStatus(sequence=50, lag_groups=9, lag_seconds=45.0))),
        WARNING,
        "MariaDB on node-3 is 45 s and 9 transactions behind while it changes the schema of shop.orders",
        "catches up",
    ),
    (
        "slow failover",
        node().model_copy(update={"failover": FailoverStatus(spare_leaders=2, successor="b", seconds=71.0)}),
        WARNING,
        "a failover would take about 71 s now, since even the best follower, b, lags that far",
        "long statement",
    ),
    (
        "flow control",
        node().model_copy(update={"flow_control_share": 0.8}),
        WARNING,
        "flow control delays commits for 80% of the time, since every follower is behind",
        "flow_control_lag_ms",
    ),
    (
        "disk low",
        with_member(2, host=HostStatus(disk_total_bytes=100 * GIB, disk_free_bytes=5 * GIB)),
        WARNING,
        "the disk of node-2 is nearly full: 5120 MiB of 102400 MiB",
        "retention_hours",
    ),
    (
        "held log",
        with_member(2, host=HostStatus(log_held_for=("node-3",))),
        WARNING,
        "the log on node-2 exceeds its limits, because node-3 still needs its oldest transactions",
        "remove the member",
    ),
    (
        "failed task",
        with_member(
            2, host=HostStatus(failed_tasks=(FailedTaskStatus(name="scan", error="KeyError", times=3),))
        ),
        WARNING,
        "a task of node-2 has failed 3 times: scan (KeyError)",
        "traceback",
    ),
    (
        "deadly statement",
        with_member(
            2,
            host=HostStatus(
                deadly_statements=(DeadlyStatementStatus(digest="0123", text="DO ?", user="shop"),)
            ),
        ),
        WARNING,
        "a statement was in flight on two servers that were lost: digest 0123, sent by the user shop "
        "through node-2: DO ?",
        "takes all memory",
    ),
    (
        "slow member",
        with_member(2, slow="disk", delay_seconds={"disk": 0.3}),
        WARNING,
        "node-2 is slow because of its disk; a sync now takes 300 ms on node-2",
        "throttled disk",
    ),
    (
        "starved member",
        with_member(2, slow="processor", delay_seconds={"processor": 0.2}),
        WARNING,
        "node-2 is slow because of its processor; the scheduling delay is now 200 ms on node-2",
        "swapping",
    ),
    (
        "process without a core",
        with_member(2, host=HostStatus(process_load=LoadStatus(busy=1.0, waiting=0.5))),
        WARNING,
        "the process of node-2 is saturated: it is busy for 100% of the time, and waiting for a core",
        "raise its CPU limit",
    ),
    (
        "saturated process",
        with_member(2, host=HostStatus(process_load=LoadStatus(busy=0.97))),
        WARNING,
        "the process of node-2 is saturated: it is busy for 97% of the time",
        "more rows in each transaction",
    ),
    (
        "saturated workers",
        with_member(2, host=HostStatus(worker_loads=(LoadStatus(busy=0.9), LoadStatus(busy=0.8)))),
        WARNING,
        "node-2 has 1 saturated proxy worker out of 2, so statements queue: the busiest is busy for 90%",
        "raise workers",
    ),
    (
        "one worker of many saturated",
        with_member(2, host=HostStatus(worker_loads=(LoadStatus(busy=1.0), LoadStatus(), LoadStatus()))),
        WARNING,
        "node-2 has 1 saturated proxy worker out of 3",
        "use more connections",
    ),
    (
        "worker without a core",
        with_member(2, host=HostStatus(worker_loads=(LoadStatus(busy=1.0, waiting=0.5),))),
        WARNING,
        "busy for 100% of the time, and waiting for a core for 50%",
        "raise its CPU limit",
    ),
    (
        "no room for a clone",
        with_member(2, host=HostStatus(clone_missing_bytes=GIB - 1)),
        WARNING,
        "the disk of node-2 has no room for a clone: it lacks 1024 MiB",
        "make room",
    ),
    (
        "not synced",
        with_member(2, host=HostStatus(fsync=False)),
        WARNING,
        "the log is not synced on node-2",
        "fsync = true",
    ),
    (
        "expiring",
        with_member(2, host=HostStatus(certificate_ends=NOW + 5 * DAY, certificate_file="/etc/db2.pem")),
        WARNING,
        "a certificate of node-2 expires in 5 days: /etc/db2.pem, 1970-",
        "tls_cert",
    ),
    (
        "server versions",
        node(
            members=tuple(
                one.model_copy(
                    update={
                        "database": DatabaseStatus(
                            state=one.database.state, version=f"10.11.{one.number // 2}"
                        )
                    }
                )
                for one in HEALTHY
            )
        ),
        WARNING,
        "MariaDB: 10.11.0 on node-1, 10.11.1 on node-2, 10.11.1 on node-3",
        "leader last",
    ),
    (
        "outdated follower",
        with_member(3, database=outdated()),
        WARNING,
        "node-3 runs MariaDB 10.11 and cannot apply what MariaDB 11.8 wrote",
        "upgrade the packages of node-3",
    ),
    (
        "an option",
        node(
            members=tuple(
                one.model_copy(
                    update={
                        "database": DatabaseStatus(
                            state=one.database.state,
                            option_effects=(
                                OptionStatus(option="x", effect="it fails", remedy="unset it", harmful=True),
                            )
                            if one.number > 1
                            else (),
                        )
                    }
                )
                for one in node().members
            )
        ),
        WARNING,
        "the option x is set on node-2 and node-3: it fails",
        "unset it",
    ),
    (
        "password rules",
        node(
            members=tuple(
                one.model_copy(
                    update={
                        "database": DatabaseStatus(
                            state=one.database.state,
                            password_rules={1: {}, 3: {"digits": "1"}}.get(one.number),
                        )
                    }
                )
                for one in node().members
            )
        ),
        WARNING,
        "such as digits: not loaded on node-1, 1 on node-3",
        "the same plugins",
    ),
    (
        "variable",
        with_settings("sql_mode", values=("ANSI", "ANSI", "")),
        WARNING,
        "the members differ in sql_mode: ANSI on node-1 and node-2, an empty value on node-3",
        "[database] options",
    ),
    (
        "key",
        with_settings("[proxy] max_lag", values=("0", "5", "0")),
        WARNING,
        "[proxy] max_lag: 0 on node-1 and node-3, 5 on node-2",
        "wolfscale.toml",
    ),
    (
        "plugin",
        with_settings(*"abcdef", values=("1", None, None)),
        WARNING,
        "MariaDB on node-2 and node-3 lacks variables that other members have: a, b, c, d, e and more",
        "same plugins",
    ),
    (
        "time zones",
        node(
            members=tuple(
                one.model_copy(
                    update={
                        "database": DatabaseStatus(
                            state=one.database.state, time_zone=f"UTC+0{one.number // 2}:00"
                        )
                    }
                )
                for one in HEALTHY
            )
        ),
        WARNING,
        "time zones: UTC+00:00 on node-1, UTC+01:00 on node-2, UTC+01:00 on node-3",
        "SET GLOBAL time_zone",
    ),
    (
        "versions",
        node(
            members=tuple(
                one.model_copy(update={"host": HostStatus(version=f"0.{one.number // 3}")}) for one in HEALTHY
            )
        ),
        WARNING,
        "WolfScale: 0.0 on node-1, 0.0 on node-2, 0.1 on node-3",
        "leader last",
    ),
    (
        "old proxies",
        with_member(2, host=HostStatus(old_proxies=("10.0.0.9",))),
        WARNING,
        "0.7.0 or older are connected from 10.0.0.9",
        "upgrade them",
    ),
    (
        "clock ahead",
        with_member(2, host=HostStatus(clock_offset_seconds=7200.0)),
        WARNING,
        "the clock of node-2 is 2 hours ahead of that of node-1",
        "chrony",
    ),
    (
        "clock behind",
        with_member(2, host=HostStatus(clock_offset_seconds=-3.0)),
        WARNING,
        "the clock of node-2 is 3.0 s behind that of node-1",
        "chrony",
    ),
]
