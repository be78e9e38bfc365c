"""This module generates docs/errors.md, which lists the error numbers that clients see, with remedies."""

from dataclasses import dataclass
from typing import Final

from wolfscale.mysql.error_numbers import Errno
from wolfscale.proxy.backend.upload import CommandTooLong, EndlessCommand
from wolfscale.proxy.errors import (
    BackendUnavailable,
    ClosedDatabase,
    CutInTwo,
    DataTooOld,
    LeaderFull,
    NoLeader,
    OutcomeUnknown,
    ProxyError,
    ProxyStopping,
    QueryInterrupted,
    SessionLost,
    TransactionLost,
)
from wolfscale.proxy.execution.prepared_requests import LongDataLost
from wolfscale.proxy.login.client_tls import InsecureTransport


@dataclass(frozen=True, slots=True)
class Row:
    """A row of the error table describes one cause of an error, and its remedy.

    Attributes:
        error: the proxy's error or its number; a bare number if only MariaDB or the driver raises the error.
        when: the cause of the error.
        remedy: the action that the application or the operator should take.
    """

    error: ProxyError | int
    when: str
    remedy: str

    @property
    def number(self) -> int:
        """Return the error number that the client sees."""
        return self.error if isinstance(self.error, int) else self.error.errno

    @property
    def shown(self) -> str:
        """Return the error number as text, with the SQLSTATE unless that is the generic HY000."""
        if isinstance(self.error, int) or self.error.sqlstate == "HY000":
            return str(self.number)
        return f"{self.number} ({self.error.sqlstate})"


PROXY: Final = (
    Row(
        TransactionLost(),
        "the leader changed, and the open transaction was rolled back and not "
        "[replayed](transaction-replay.md); or DDL has [passed it](transaction-reads.md#metadata-locks); "
        "or a deadlock, as in MariaDB",
        "run the transaction again",
    ),
    Row(
        int(Errno.MASTER_FATAL_ERROR_READING_BINLOG),
        "a replica outside the cluster asks for what the log cannot give it",
        "the message says what: [Outside replicas and change data capture](outside-replicas.md)",
    ),
    Row(
        OutcomeUnknown(""),
        "the leader was lost while it committed, and nobody can tell whether it did, or its answer",
        "check before you repeat it, or make it repeatable: [Connecting applications]"
        "(connecting.md#what-happens-when-the-leader-dies)",
    ),
    Row(
        SessionLost(""),
        "something that the session needs was lost with the leader, such as a temporary table or a lock; or "
        "somebody ended it with `KILL`",
        "connect again: [Sessions](sessions.md#what-survives-a-change-of-leader)",
    ),
    Row(
        NoLeader(0),
        "no leader took writes for `write_wait_ms`, or it was not ready; nothing was executed",
        "try again. If it stays, check with `wolfscale status` whether a majority of the nodes is up",
    ),
    Row(
        DataTooOld(0),
        "the node's data may be older than `max_staleness_seconds`, and no leader took the read",
        "connect to another node: [What a read sees](consistency.md#how-old-a-read-can-be)",
    ),
    Row(
        ClosedDatabase(""),
        "the statement may change a database that is being imported",
        "write to the source until `wolfscale import finish`",
    ),
    Row(
        ProxyStopping(),
        "the node is being stopped, and the statement was not run",
        "connect to another node, and run it again",
    ),
    Row(
        BackendUnavailable(""),
        "no MariaDB answers the login or has its account within 10 s, or accounts cannot be read for 5 s. "
        "Logins also wait while a `CREATE USER` or `GRANT` waits for a majority",
        "try again. If it stays, see `wolfscale status`",
    ),
    Row(
        Errno.UNKNOWN_ERROR,
        "no majority confirms what a read must see, or a `SET GLOBAL`; `wolfscale_id()` has no value; "
        "`KILL` waited 5 s for a commit; the node cannot list sessions; a chosen node is unavailable",
        "try again; the message says what was not done",
    ),
    Row(
        Errno.SPECIFIC_ACCESS_DENIED_ERROR,
        "the statement would change one server only, or a stored program did so; or the account lacks a "
        "privilege",
        "follow the message: [Refused statements](refused.md)",
    ),
    Row(
        Errno.NOT_SUPPORTED_YET,
        "the statement would have different results on each server, or cannot be sent in this form",
        "follow the message: [Refused statements](refused.md), [Sizing and limits](sizing.md#long-commands), "
        "[Ids](ids.md#in-sql)",
    ),
    Row(
        Errno.CON_COUNT_ERROR,
        "too many clients",
        "raise `max_connections`, or use a pool: [Sizing and limits](sizing.md#limits)",
    ),
    Row(
        LeaderFull(0),
        "the leader's MariaDB has had no free connection for `write_wait_ms`; the statement was not executed",
        "try again. If it stays, raise that server's `max_connections`",
    ),
    Row(
        Errno.HANDSHAKE_ERROR,
        "no login within 20 s, or the client asked for TLS and `[proxy] tls` is off",
        "check the network and `wolfscale status`; connect without TLS",
    ),
    Row(
        Errno.ACCESS_DENIED_ERROR,
        "wrong password or unknown account; `REQUIRE X509` and the like; the node's own account; a password "
        "that was changed since the session began",
        "check the account: [Accounts and TLS](accounts.md)",
    ),
    Row(
        Errno.NOT_SUPPORTED_AUTH_MODE,
        "the proxy does not support the account's plugin, or only with TLS",
        "use TLS, or give the account another plugin: [Accounts and TLS](accounts.md#plugins)",
    ),
    Row(
        Errno.ACCESS_DENIED_NO_PASSWORD_ERROR,
        "the account logs in by `unix_socket`, which works only at MariaDB's own socket",
        "give it a password as well: [Accounts and TLS](accounts.md#plugins)",
    ),
    Row(InsecureTransport(), "`require_tls` is set, and the client does not use TLS", "connect with TLS"),
    Row(
        Errno.MUST_CHANGE_PASSWORD,
        "the account's password has expired",
        "`SET PASSWORD`, on any node; nothing else works before",
    ),
    Row(
        EndlessCommand(),
        "a command is longer than the server's `max_allowed_packet`. An open transaction is lost",
        "send less at once",
    ),
    Row(
        CommandTooLong(),
        "a command is too long for the proxy to judge",
        "send it in parts: [Sizing and limits](sizing.md#long-commands)",
    ),
    Row(
        LongDataLost(),
        "the leader was lost after it got a part of a parameter; the statement was not executed",
        "send the parameters again",
    ),
    Row(QueryInterrupted(), "somebody ended the statement with `KILL QUERY`", "nothing: it was intended"),
    Row(
        CutInTwo(),
        "the leader was changed on purpose while a procedure, or a text of several statements, ran for more "
        "than five seconds. What it had committed stays",
        "look how far it came; let a procedure that must be whole begin a transaction",
    ),
    Row(
        Errno.NO_SUCH_THREAD,
        "`KILL` or `SHOW EXPLAIN FOR` names a session that does not exist, or that runs on another node; "
        "the id of a `KILL` [means two clients](sessions.md#mariadbs-own-ids)",
        "use the ids of `SHOW PROCESSLIST`: [Sessions](sessions.md#connection_id-and-kill)",
    ),
    Row(
        Errno.KILL_DENIED_ERROR,
        "the session belongs to another user",
        "use an account with `CONNECTION ADMIN`",
    ),
    Row(
        Errno.NO_SUCH_QUERY,
        "`KILL QUERY ID` names a query that no server runs, or that several run",
        "use `KILL QUERY` with the session's id",
    ),
    Row(Errno.PARSE_ERROR, "a syntax error; for `KILL` the proxy reports it", "correct the statement"),
    Row(
        Errno.UNKNOWN_COM_ERROR,
        "a command of the protocol that the proxy does not pass on, such as COM_TABLE_DUMP",
        "see [Differences from one MariaDB server](differences.md#protocol)",
    ),
    Row(Errno.WRONG_VALUE_FOR_VAR, "no such consistency level", "use one of [these](consistency.md)"),
    Row(
        Errno.UNSUPPORTED_PS,
        "the statement cannot be prepared, or not executed in bulk",
        "send it as text, or row by row",
    ),
    Row(
        Errno.CANT_EXECUTE_IN_READ_ONLY_TRANSACTION,
        "a change of rows in `START TRANSACTION READ ONLY`",
        "begin a transaction that may write",
    ),
    Row(
        Errno.MAX_PREPARED_STMT_COUNT_REACHED,
        "too many prepared statements in one session",
        "close some: [Sizing and limits](sizing.md#limits)",
    ),
    Row(
        Errno.UNKNOWN_STMT_HANDLER,
        "the client executes a prepared statement that it has closed",
        "an error in the application or its driver",
    ),
    Row(
        Errno.STMT_HAS_NO_OPEN_CURSOR,
        "the client fetches from a cursor that is not open",
        "an error in the application or its driver",
    ),
    Row(
        Errno.MALFORMED_PACKET,
        "the client has sent something that is not MySQL's protocol",
        "an error in the client or its driver",
    ),
)
"""The proxy itself sends these errors to clients."""

OTHERS: Final = (
    Row(
        1020,
        "another transaction has changed the row since this one's first read",
        "run the transaction again: [Upgrades](upgrades.md#what-changes-for-applications)",
    ),
    Row(1044, "the account may not use the database", "`GRANT`, on any node"),
    Row(1049, "the database does not exist", "create it, on any node"),
    Row(
        1129,
        "MariaDB has blocked the client's address after too many broken logins, such as a load balancer's "
        "checks",
        "`FLUSH HOSTS`; let the load balancer [ask `/health`](connecting.md#which-address)",
    ),
    Row(
        1130,
        "the account does not exist for the client's address, or a PROXY header is not accepted from there",
        "create it for that address, or [list the load balancer](security.md#proxy-protocol)",
    ),
    Row(1203, "the account has too many connections", "use a pool, or raise `max_user_connections`"),
    Row(
        1226,
        "a limit of the account is reached; or the session has set too many combinations of variables",
        "raise the account's limit; reset the session: [Sizing and limits](sizing.md#limits)",
    ),
    Row(4151, "the account is locked", "`ALTER USER ... ACCOUNT UNLOCK`"),
    Row(
        2003,
        "from the driver: the node is down or unreachable",
        "connect to another: [Connecting applications](connecting.md#which-address)",
    ),
    Row(2006, "from the driver: the connection was closed before the statement", "connect again"),
    Row(
        2013,
        "from the driver: the connection was lost during the statement, which may have been executed",
        f"connect again, then as for {OutcomeUnknown('').errno}",
    ),
    Row(2026, "from the driver: TLS failed", "see [Accounts and TLS](accounts.md#tls)"),
)
"""These errors come from MariaDB or a driver, but have a particular cause or remedy in a cluster."""

_HEAD: Final = """\
# Errors

For developers and administrators: error numbers that a client of the proxy may get, and what to do.

The messages say what happened, and mostly what to do next. MariaDB's own errors pass through
unchanged; this page has those with a particular cause in a cluster. The errors of the HTTP API are
in [The HTTP API](http.md#errors).

Tell errors apart by their numbers. Drivers take a SQLSTATE of class 08 for a lost connection, so
where the session continues, the proxy's 1040, 1153 and 1158 have another state than MariaDB's.

| error | when | what to do |
|---|---|---|
"""

_FOOT: Final = """
This page is written by `make reference`; change `src/wolfscale/cli/errors_page.py` instead.
"""


def errors_page() -> str:
    """Return docs/errors.md as Markdown, sorted by error number."""
    rows = sorted((*PROXY, *OTHERS), key=lambda row: row.number)
    return "".join([_HEAD, *(f"| {row.shown} | {row.when} | {row.remedy} |\n" for row in rows), _FOOT])
