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
    DefinitionsUnread,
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
from wolfscale.proxy.execution.access import UnconfirmedLogin
from wolfscale.proxy.execution.freshness import Unconfirmed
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
        "The transaction was rolled back, because of a deadlock, a change of leader, or [a rarer "
        "cause](#error-1213).",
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
        "The leader was lost, or the proxy was stopped, during a commit. The proxy [cannot "
        "tell](#error-1180) whether the write has committed, or what its response was.",
        "Check the data before you repeat the write, or [make it safe to "
        "repeat](connecting.md#repeatable-writes).",
    ),
    Row(
        SessionLost(""),
        "The session has ended. It lost [state on the old leader](#error-1927), such as a temporary table or "
        "a lock, or somebody ended it with `KILL`.",
        "Connect again.",
    ),
    Row(
        NoLeader(0),
        "No leader was ready for writes within `write_wait_ms`. The statement was not executed.",
        "Try again. If the error stays, check with `wolfscale status` whether a majority of the voters is "
        "up.",
    ),
    Row(
        Unconfirmed(),
        "No leader has [confirmed the read](consistency.md#without-a-majority) within `write_wait_ms`.",
        "Connect to another node. If you prefer old rows, choose the level `node`.",
    ),
    Row(
        UnconfirmedLogin(),
        "No leader has [confirmed the accounts](security.md#when-a-change-takes-effect) for a login.",
        "Connect to another node, or as an administrator.",
    ),
    Row(
        DefinitionsUnread(""),
        "The leader has not told which state the session's stored programs use, as while DDL locks a "
        "definition. The statement was not executed.",
        "Try again.",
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
        "A login has lost its MariaDB, or has waited 10 s for it or 9 s for its accounts. Logins wait while "
        "a `CREATE USER` or `GRANT` waits for a majority or for "
        "[flow control](how-it-works.md#lag-and-flow-control).",
        "Try again. If the error stays, look for a node that lags or is down in `wolfscale status`.",
    ),
    Row(
        Errno.UNKNOWN_ERROR,
        "No majority has confirmed a `SET GLOBAL`. Or the node [gives no "
        "ids](#when-a-node-gives-no-ids), `KILL` has waited 5 s for a commit, sessions cannot be listed, or "
        "the node in `wolfscale_node` is unavailable.",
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
        "cannot take this form of a [long command](differences.md#long-commands) or of "
        "[`wolfscale_id()`](differences.md#ids).",
        "Rewrite the statement as the message says.",
    ),
    Row(
        Errno.CON_COUNT_ERROR,
        "The node has [too many clients](differences.md#limits).",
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
        "Check [the account](security.md#accounts), and connect with its current password.",
    ),
    Row(
        Errno.NOT_SUPPORTED_AUTH_MODE,
        "The proxy does not support the account's authentication plugin, or supports it only with TLS.",
        "Use TLS, or give the account [another plugin](differences.md#authentication-plugins).",
    ),
    Row(
        Errno.ACCESS_DENIED_NO_PASSWORD_ERROR,
        "The account logs in by `unix_socket`, which works only at MariaDB's own socket.",
        "Give the account [a password as well](differences.md#authentication-plugins).",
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
        "A command is [too long for the proxy to classify](differences.md#long-commands).",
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
        "A switchover has interrupted a procedure after about six seconds, or several statements sent "
        "together have lost their leader. What they had committed stays.",
        "Check how far they came. Use one transaction for work that must be done whole.",
    ),
    Row(
        InterruptedByStop(),
        "The node or proxy [is being stopped](#when-a-node-is-stopped), and has interrupted the "
        "statement. It is rolled back.",
        "Run it again on another node. First check how far it came if it is a procedure or several "
        "statements.",
    ),
    Row(
        NotRetried(),
        "The statement was in flight on [two servers that were lost]"
        "(how-it-works.md#a-statement-that-ends-servers). An open transaction goes on without it.",
        "Check whether it takes all memory or crashes MariaDB, before you run it again.",
    ),
    Row(
        Errno.NO_SUCH_THREAD,
        "`KILL` or `SHOW EXPLAIN FOR` names no session, or `SHOW EXPLAIN FOR` names one that runs on "
        "another node. Or the id of a `KILL` [means two clients](#error-1094).",
        "Use [the ids](differences.md#kill-and-the-process-list) of `SHOW PROCESSLIST`.",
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
        "A variable or hint cannot have this value, such as an unknown [consistency "
        "level](consistency.md#consistency-levels), or an administrator's `SET GLOBAL` that is out of range.",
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
        "The session has [too many prepared statements](differences.md#limits).",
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
        "Another transaction has [changed the row](connecting.md#error-1020) since this transaction's first "
        "read.",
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
        "variables](differences.md#limits).",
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
    Row(2026, "The driver could not set up TLS.", "Check its [options for TLS](security.md#tls)."),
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

_CASES: Final = """
## Error 1094
After 4.2 million connections to the leader's MariaDB, its connection ids reach the range of the
sessions' ids. If a number then means two clients, `KILL` ends neither and gives error 1094. Find
the session in `SHOW WOLFSCALE SESSIONS` by its `Id` or `Leader_id`, set
[`wolfscale_node`](monitoring.md#a-diagnostic-on-a-chosen-node) to any node, and `KILL` the `Id`.

`KILL` takes such a number for a session's id if the leader's connection of that number has ended,
or if the leader does not respond within a second.

## Error 1180
When the leader dies during a commit, the proxy
[looks for the transaction in the log](connecting.md#what-became-of-a-commit). These single
statements get error 1180 although they **were committed**, because the log does not show their
response:

* `REPLACE`, and statements with `ON DUPLICATE KEY UPDATE` or `RETURNING`;
* an `INSERT` in which only some rows choose their own id;
* a write to a view, if a trigger changes another table;
* an `UPDATE` that names no unique key, if the client counts matched rows.

In these cases, error 1180 means that the **outcome is unknown**:

* The log cannot show the outcome of this kind of write, such as `CALL`, `CREATE OR REPLACE`,
  `CREATE TABLE ... SELECT`, or a `DROP` of several tables.
* The leader stayed, and only the session's connection to it ended.
* Pipelined writes followed a `BEGIN`, and the log does not rule out that they have committed one by
  one, as they do after a deadlock. With `autocommit` off this cannot happen.
* The data may hold a commit that the log lacks. That is so if the old or the new leader
  [kept doubtful data](troubleshooting.md#all-members-need-a-clone), or if no leader has good data
  within `write_wait_ms`.
* The statement was a session's first through a follower, and the leader stopped responding during
  the login while others wrote the same table or DDL. This affects at most 8 sessions of each proxy
  process.

### Before MariaDB 11.5
These versions do not log which connection changed a row, so the proxy marks each commit. A commit
without a mark gives error 1180 to every statement that may have made that commit.

* A write with `autocommit` ends in a comment such as `# wolfscale 1f2e3d4c5b6a7988`. The log lacks
  the comment if a trigger or stored function changes another table first, if the statement has a
  semicolon before what looks like a comment, or if you have
  [switched the statements' text off](outside-replicas.md#statements-beside-their-rows).
* A `COMMIT` is preceded by `SAVEPOINT wolfscale_commit`. There is no savepoint with an implicit
  commit, with temporary or Aria tables, or if only stored programs or `LOAD DATA` have changed
  rows.

## Error 1213
Besides a deadlock, [DDL that did not wait](differences.md#metadata-locks) and
[a network that is cut](#when-the-network-is-cut), the error has the following causes.

### Transactions that are not replayed
After a change of leader, a [replay](consistency.md#transaction-replay) fails if a response differs
from the first one, as when the client has seen a value of `NOW()`. The node logs why a replay
failed, and the [metrics](metrics.md#proxy) count replays. These are the other reasons:

* **A rollback may not undo all that the transaction did.** It ran `CALL`, `EXECUTE`, XA or
  `SET GLOBAL`, took a value from a sequence, or changed a MyISAM, Aria or MEMORY table. With
  `pseudo_thread_id` set, the log cannot rule that out.
* **The transaction used something that only the old leader had.** That is a file, a cursor,
  `WITH CONSISTENT SNAPSHOT`, `SET insert_id`, or a system variable that was set to an expression.
  It is also a write that uses `ROW_COUNT()`, `LASTVAL()`, or an earlier `LAST_INSERT_ID()` that
  [was lost](consistency.md#state-that-stored-programs-set).
* **The proxy has not recorded all of the transaction.** Its statements exceed 1 MiB, where each
  counts 256 bytes extra, or it sent parameters in parts. Or it began by `AND CHAIN` or `BEGIN`
  inside a transaction that had its own isolation level or access mode. Or it sent several
  statements in one query, in the character set `gbk`, `big5`, `sjis` or `cp932`.
* **The proxy is not certain of a user variable** that the transaction uses, or that `init_connect`
  sets. Set each such variable to a constant at the start of the transaction.
* **The transaction cannot get its ids again.** Another session has taken one, or another write to
  that table does not end within 2 s. A replay usually fails if an id came from `REPLACE`, or from
  an `INSERT` of several rows with `IGNORE` or `ON DUPLICATE KEY UPDATE`. It may fail if triggers
  insert rows.
* **Another session may have had its row locks.** The replay did not end within 2 s, the new leader
  could not reach its proxy, or the leader changed again before the replay had ended.
* **The transaction was interrupted**, by a timeout or `KILL QUERY`. The same holds after error 1290
  or 1792, which may roll back too, and if the session lost its connection to a leader that still
  leads. The proxy takes 5 s to tell that from a failover.
* **No leader can take the transaction.** None appears within `write_wait_ms`, or the leader changes
  for the fourth time. Or no other member could take over from a lost MariaDB, and the same leader
  has started it again.
* **The old or the new leader has made a
  [forced recovery](troubleshooting.md#all-members-need-a-clone)**, so the log may lack a change
  that no rollback undoes.
* **One of its statements has lost [two servers](how-it-works.md#a-statement-that-ends-servers).**

If a query of several statements has committed something and then cannot go on, the client gets
error 1317 instead, and must not simply send the query again. An open transaction is rolled back.

### Read-only transactions
A transaction that began with `START TRANSACTION READ ONLY`, and reads locally, gets error 1213 in
these cases:

* The MariaDB that it reads from is lost, or has waited some seconds to apply DDL to a table that
  the transaction has read.
* While a read runs, its view is replaced, its table is renamed, or another session
  [locks for writing](routing.md#locked-tables) a table that the transaction reads.
* In `REPEATABLE READ`, something was committed since the transaction's local reads began, and the
  transaction now sends the leader a statement that may read tables, as a stored function or
  [some views](routing.md#when-a-replica-safe-read-runs-on-the-leader) may. That proxy process then
  begins the user's further read-only transactions on the leader, so a retry through it succeeds.

## Error 1927
A change of leader ends a session that had
[a temporary table, a lock or the like](consistency.md#what-survives-a-change-of-leader), or that
needs [state which a stored program had set](consistency.md#state-that-stored-programs-set). It also
ends a session if the proxy lacks the values of its user variables, as in these cases:

* The leader died before the proxy had read them, as after a `CALL` that left warnings.
* They take more than 1 MiB, counting 512 bytes extra for each variable.
* They were assigned under `SET profiling = 1`, which also keeps reads on the leader.

## When a node is stopped
Near the end of [a planned stop](connecting.md#when-a-node-is-stopped), only open transactions may
send further statements. The node finally interrupts the statements that still run, and each client
gets its response before its connection is closed.

* **The usual response** means that the statement has ended all the same, as a commit does that was
  already under way.
* **Error 1053** means that the statement was not run.
* **Error 1317** means that the statement is rolled back. A procedure's earlier commits stay.
* **Error 1180** means that the statement has not ended within 6 s, as without a majority, and may
  still commit. If it has already sent a part of its response, no error can follow, and the
  connection is closed instead.

Neither a stop nor a switchover interrupts a statement that `KILL` would harm. That is one which
changes or repairs a table without transactions, such as a MyISAM or Aria table, or a write that
waits in `GET_LOCK()` or calls `BENCHMARK()`, since MariaDB would commit their early result.

Laravel repeats a statement after error 1053, but not after 1317 or 1180, so a planned stop does not
make it run a write twice.

## When the network is cut
* **If the leader is cut off**, sessions on the other nodes go on with the next leader.
* **If a follower is cut off** for `election_timeout_ms` (at least 2 s), its sessions lose their
  transactions with error 1213. The leader releases their locks a second later.
* **A write that was under way** gets its real outcome once its node hears a new leader. It gets
  error 1180 if the node hears the same leader again, or none within `write_wait_ms`.
* **Once a node has been cut off for `write_wait_ms`** (15 s), its writes fail at once with error
  1290 or HTTP status 503. So do [its reads and logins](consistency.md#without-a-majority).

A node whose process is only busy or paused keeps its transactions. A statement that is already
running on the leader holds its locks until it ends, and may still commit with `autocommit`.

## When a node gives no ids
A statement with `wolfscale_id()` then gets error 1105, and is not executed. Try another node.

| cause | the node gives ids again |
|---|---|
| The node has had no majority for an hour, or since its restart. | when it reaches a majority |
| The node started with a clock that is more than an hour before its last id. | when the clock has caught up |
| `ids.json` in its data directory is damaged. | after two hours |
| The node has a former member's number, as happens after 1024 members have joined. | after two hours |
"""
"""These sections follow the table, for errors whose causes do not fit into a row."""

_FOOT: Final = """
This page is written by `make reference`; change `src/wolfscale/cli/pages/errors_page.py` instead.
"""


def errors_page() -> str:
    """Return docs/errors.md as Markdown, sorted by error number."""
    rows = sorted((*PROXY, *OTHERS), key=lambda row: row.number)
    table = "".join(f"| {row.shown} | {row.when} | {row.remedy} |\n" for row in rows)
    return f"{_HEAD}{table}{_CASES}{_FOOT}"
