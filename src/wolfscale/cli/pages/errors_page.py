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
    InterruptedByStop,
    LeaderFull,
    NoLeader,
    NoReplica,
    NotRetried,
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
        "The transaction was rolled back. The leader changed and it was not "
        "[replayed](transaction-replay.md), or [DDL did not wait for "
        "it](transaction-reads.md#metadata-locks), or it was in a deadlock.",
        "Run the transaction again.",
    ),
    Row(
        int(Errno.MASTER_FATAL_ERROR_READING_BINLOG),
        "A replica outside the cluster asks for a position or a setting that the node cannot serve.",
        "Follow the message. If [the log no longer has the position](outside-replicas.md#limits), copy the "
        "data again.",
    ),
    Row(
        OutcomeUnknown(""),
        "The leader was lost, or the proxy was stopped, during a commit. The proxy cannot tell whether the "
        "write has committed, or what its response was.",
        "Check the data before you repeat the write, or [make it safe to "
        "repeat](connecting.md#what-happens-when-the-leader-dies).",
    ),
    Row(
        SessionLost(""),
        "The session has ended. It lost [state on the old "
        "leader](sessions.md#what-survives-a-change-of-leader), such as a temporary table or a lock, or "
        "somebody ended it with `KILL`.",
        "Connect again.",
    ),
    Row(
        NoLeader(0),
        "No leader was ready for writes within `write_wait_ms`. The statement was not executed.",
        "Try again. If the error stays, check with `wolfscale status` whether a majority of the voters is "
        "up.",
    ),
    Row(
        DataTooOld(0),
        "The node's data may be [older than `max_staleness_seconds`](consistency.md#how-old-a-read-can-be),"
        " and no leader could run the read.",
        "Connect to another node.",
    ),
    Row(
        NoReplica(),
        "The user's reads [do not fall back to the leader](consistency.md#rules-by-user).",
        "Try again, or connect to another follower.",
    ),
    Row(
        ClosedDatabase(""),
        "The statement may change a database that is being [imported](import.md).",
        "Write to the source until `wolfscale import finish` has run.",
    ),
    Row(
        ProxyStopping(),
        "The node is being stopped. The statement was not executed.",
        "Connect to another node, and run the statement again.",
    ),
    Row(
        BackendUnavailable(""),
        "A login found no MariaDB that responds within 10 s, lost its MariaDB, or could not read the "
        "accounts for 5 s. Logins also wait while a `CREATE USER` or `GRANT` waits for a majority.",
        "Try again. If the error stays, look for a node that lags or is down in `wolfscale status`.",
    ),
    Row(
        Errno.UNKNOWN_ERROR,
        "No majority has confirmed a read or a `SET GLOBAL`. Or `wolfscale_id()` has no value, `KILL` has "
        "waited 5 s for a commit, sessions cannot be listed, or the node in `wolfscale_node` is "
        "unavailable.",
        "Try again. The message says what was not done.",
    ),
    Row(
        Errno.SPECIFIC_ACCESS_DENIED_ERROR,
        "The statement is [refused](refused.md) because it would change only one server, or a stored "
        "program has done so. Or the account lacks a privilege.",
        "Follow the message, which names the reason or the privilege.",
    ),
    Row(
        Errno.NOT_SUPPORTED_YET,
        "The statement is [refused](refused.md) because each server would get another result. Or the proxy "
        "cannot take this form of a [long command](sizing.md#long-commands) or of "
        "[`wolfscale_id()`](ids.md#in-sql).",
        "Rewrite the statement as the message says.",
    ),
    Row(
        Errno.CON_COUNT_ERROR,
        "The node has [too many clients](sizing.md#limits).",
        "Raise `[proxy] max_connections`, or use a connection pool.",
    ),
    Row(
        LeaderFull(0),
        "The leader's MariaDB has had no free connection for `write_wait_ms`. The statement was not "
        "executed.",
        "Try again. If the error stays, raise that server's `max_connections`.",
    ),
    Row(
        Errno.HANDSHAKE_ERROR,
        "The login did not finish within 20 s, or the client asked for TLS while `[proxy] tls` is off.",
        "After a timeout, check the network and `wolfscale status`. Otherwise connect without TLS.",
    ),
    Row(
        Errno.ACCESS_DENIED_ERROR,
        "The account is unknown, or its password is wrong or has changed since the session began. The "
        "node's own account, and accounts that require a client certificate, also get this error.",
        "Check [the account](accounts.md), and connect with its current password.",
    ),
    Row(
        Errno.NOT_SUPPORTED_AUTH_MODE,
        "The proxy does not support the account's authentication plugin, or supports it only with TLS.",
        "Use TLS, or give the account [another plugin](accounts.md#plugins).",
    ),
    Row(
        Errno.ACCESS_DENIED_NO_PASSWORD_ERROR,
        "The account logs in by `unix_socket`, which works only at MariaDB's own socket.",
        "Give the account [a password as well](accounts.md#unix_socket).",
    ),
    Row(
        InsecureTransport(),
        "The client does not use TLS, and `require_tls` or `require_secure_transport` is set.",
        "Connect with TLS.",
    ),
    Row(
        Errno.MUST_CHANGE_PASSWORD,
        "The account's password has expired.",
        "Run `SET PASSWORD` on any node. No other statement works until then.",
    ),
    Row(
        EndlessCommand(),
        "A command is longer than the server's `max_allowed_packet`. An open transaction is lost.",
        "Send less at once.",
    ),
    Row(
        CommandTooLong(),
        "A command is [too long for the proxy to classify](sizing.md#long-commands).",
        "Split it into shorter commands.",
    ),
    Row(
        LongDataLost(),
        "The leader was lost after it had received a part of a parameter. The statement was not executed.",
        "Send the parameters and execute the statement again.",
    ),
    Row(
        QueryInterrupted(),
        "Somebody has ended the statement with `KILL QUERY`.",
        "Run the statement again only if it is still wanted.",
    ),
    Row(
        CutInTwo(),
        "A switchover has interrupted a procedure after five seconds, or several statements sent together "
        "have lost their leader. What they had committed stays.",
        "Check how far they came. Use one transaction for work that must be done whole.",
    ),
    Row(
        InterruptedByStop(),
        "The node or proxy [is being stopped](connecting.md#when-a-node-is-stopped), and has interrupted the "
        "statement. It is rolled back, as after `KILL QUERY`.",
        "Run it again on another node. First check how far it came if it is a procedure, several statements, "
        "or a change of a MyISAM or Aria table.",
    ),
    Row(
        NotRetried(),
        "The statement was in flight on [two servers that were lost]"
        "(failover.md#a-statement-that-ends-servers). An open transaction goes on without it.",
        "Check whether it takes all memory or crashes MariaDB, before you run it again.",
    ),
    Row(
        Errno.NO_SUCH_THREAD,
        "`KILL` or `SHOW EXPLAIN FOR` names no session, or `SHOW EXPLAIN FOR` names one that runs on "
        "another node. Or the id of a `KILL` [means two clients](sessions.md#mariadbs-own-ids).",
        "Use [the ids](sessions.md#connection_id-and-kill) of `SHOW PROCESSLIST`.",
    ),
    Row(
        Errno.KILL_DENIED_ERROR,
        "`KILL` names a session of another user.",
        "Use an account with `CONNECTION ADMIN`.",
    ),
    Row(
        Errno.NO_SUCH_QUERY,
        "`KILL QUERY ID` names a query that no server runs, or that several run.",
        "Use `KILL QUERY` with the session's id.",
    ),
    Row(
        Errno.PARSE_ERROR,
        "The statement has a syntax error. For `KILL`, the proxy reports that in place of MariaDB.",
        "Correct the statement.",
    ),
    Row(
        Errno.UNKNOWN_COM_ERROR,
        "The client has sent a command of the protocol that the proxy does not pass on, such as "
        "COM_TABLE_DUMP.",
        "Use an SQL statement instead. [The protocol differs](differences.md#protocol) in a few more points.",
    ),
    Row(
        Errno.WRONG_VALUE_FOR_VAR,
        "A variable or hint cannot have this value, such as an unknown [consistency level](consistency.md),"
        " or an administrator's `SET GLOBAL` that is out of range.",
        "Correct the value.",
    ),
    Row(
        Errno.UNSUPPORTED_PS,
        "The statement cannot be prepared, or cannot be executed in bulk.",
        "Send it as text, or row by row.",
    ),
    Row(
        Errno.CANT_EXECUTE_IN_READ_ONLY_TRANSACTION,
        "The statement would change rows after `START TRANSACTION READ ONLY`.",
        "Begin a transaction that may write.",
    ),
    Row(
        Errno.MAX_PREPARED_STMT_COUNT_REACHED,
        "The session has [too many prepared statements](sizing.md#limits).",
        "Close those that it no longer needs.",
    ),
    Row(
        Errno.UNKNOWN_STMT_HANDLER,
        "The client executes a prepared statement that it has closed.",
        "Correct the application or its driver.",
    ),
    Row(
        Errno.STMT_HAS_NO_OPEN_CURSOR,
        "The client fetches from a cursor that is not open.",
        "Correct the application or its driver.",
    ),
    Row(
        Errno.MALFORMED_PACKET,
        "The client has sent something that is not MySQL's protocol.",
        "Check that it uses the right port and a MySQL driver.",
    ),
)
"""The proxy itself sends these errors to clients."""

OTHERS: Final = (
    Row(
        1020,
        "Another transaction has [changed the row](upgrades.md#what-changes-for-applications) since this "
        "transaction's first read.",
        "Run the transaction again.",
    ),
    Row(1044, "The account may not use the database.", "`GRANT` it the privileges, through any node."),
    Row(1049, "The database does not exist.", "Create it, through any node."),
    Row(
        1129,
        "MariaDB has blocked the client's address after too many interrupted logins, such as a load "
        "balancer's checks.",
        "Run `FLUSH HOSTS` from another address, and let the load balancer [ask "
        "`/health`](connecting.md#which-address).",
    ),
    Row(
        1130,
        "No account exists for the client's address, or the proxy accepts no PROXY header from there.",
        "Create the account for that address, or [list the load balancer](security.md#proxy-protocol).",
    ),
    Row(
        1203,
        "The account has too many connections.",
        "Use a connection pool, or raise `max_user_connections`.",
    ),
    Row(
        1226,
        "The account has reached one of its limits, or the session has set [too many combinations of "
        "variables](sizing.md#limits).",
        "Raise the account's limit, or reset the session.",
    ),
    Row(4151, "The account is locked.", "Run `ALTER USER ... ACCOUNT UNLOCK`."),
    Row(
        2003,
        "The driver cannot connect, because the node is down or unreachable.",
        "Connect to [another node](connecting.md#which-address).",
    ),
    Row(
        2006,
        "The driver found the connection closed. PHP also reports a lost response so, and the statement may "
        "then have been executed.",
        "Connect again, and check the data before you repeat a write. [Laravel](connecting.md#laravel) "
        "repeats it by itself.",
    ),
    Row(
        2013,
        "The driver lost the connection during the statement, which may have been executed.",
        "Connect again, and check the data before you repeat a write.",
    ),
    Row(2026, "The driver could not set up TLS.", "Check its [options for TLS](accounts.md#tls)."),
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

| error (SQLSTATE) | cause | what to do |
|---|---|---|
"""

_FOOT: Final = """
This page is written by `make reference`; change `src/wolfscale/cli/pages/errors_page.py` instead.
"""


def errors_page() -> str:
    """Return docs/errors.md as Markdown, sorted by error number."""
    rows = sorted((*PROXY, *OTHERS), key=lambda row: row.number)
    return "".join([_HEAD, *(f"| {row.shown} | {row.when} | {row.remedy} |\n" for row in rows), _FOOT])
