"""This module defines the errors that the proxy itself sends to clients, with their messages."""

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError


def is_of_demoted(error: ServerError) -> bool:
    """Return whether the leader refused a statement because it is stepping down.

    A client's own read-only transaction gives error 1792, which does not count.
    """
    return error.errno == Errno.OPTION_PREVENTS_STATEMENT and "read-only" in error.message


def is_interruption(error: ServerError) -> bool:
    """Return whether a statement may have failed because it was interrupted.

    A statement that is interrupted while it waits for an AUTO_INCREMENT value fails with a different error.
    """
    return error.errno in (Errno.QUERY_INTERRUPTED, Errno.AUTOINC_READ_FAILED)


class ProxyError(WolfScaleError):
    """The proxy sends this error to the client in an ERR packet.

    Drivers act on the SQLSTATE. Both Connector/Js and HikariCP take class 08 for a lost connection and may
    resend statements on another one, so only an error that ends the session has that class. HY000 does not
    help with an error number that has class 08 in MariaDB: MySQL Connector/J replaces HY000 with the number's
    usual state.

    Attributes:
        errno: the error number in the ERR packet.
        sqlstate: the five-character SQLSTATE.
        fatal: the session ends after the error.
    """

    def __init__(self, errno: int, sqlstate: str, message: str, *, fatal: bool = False) -> None:
        super().__init__(message)
        self.errno = errno
        self.sqlstate = sqlstate
        self.fatal = fatal


class RefusedStatement(ProxyError):
    """The statement would make one server diverge from the cluster, or cannot run on all servers."""


class ClosedDatabase(RefusedStatement):
    """The statement may change a database that an import still fills (1290, HY000)."""

    def __init__(self, database: str) -> None:
        super().__init__(
            Errno.OPTION_PREVENTS_STATEMENT,
            "HY000",
            f"The database `{database}` is being imported, so statements that may write cannot use it. "
            "Write to the import's source until `wolfscale import finish` has run",
        )


class OutcomeUnknown(ProxyError):
    """The connection to the leader broke while a statement was in flight (1180, HY000).

    The standard's states for an unknown outcome, 08007 and 40003, are in the classes of a lost connection and
    of a rollback, after which drivers and applications run the statement again.
    """

    def __init__(self, message: str) -> None:
        # 1180 is the server's "error during COMMIT". 2013, "lost connection during query", is a client-side
        # number, and MariaDB's library treats a server error with such a number as a malformed packet.
        super().__init__(Errno.ERROR_DURING_COMMIT, "HY000", message)


class ResponseLost(ProxyError):
    """The leader committed the statement, but was lost before its response arrived (1180, HY000)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.ERROR_DURING_COMMIT,
            "HY000",
            "The statement was executed and committed, but its response was lost when the cluster's leader "
            "changed: do not run it again",
        )


class TransactionLost(ProxyError):
    """The connection to the leader was lost, and its open transaction is rolled back (1213, 40001)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.LOCK_DEADLOCK,
            "40001",
            "The cluster's leader changed, or MariaDB ended its connection (KILL); "
            "the transaction was rolled back: try it again",
        )


class DiagnosticsLost(ProxyError):
    """An earlier statement's diagnostics, such as warnings, were lost with their server (1213, 40001)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.LOCK_DEADLOCK,
            "40001",
            "The statement asks about the previous one, but the connection that ran the previous statement "
            "was lost: try again from that statement on",
        )


class CutInTwo(ProxyError):
    """A leader change ended a procedure or multi-statement query between two statements (1317, HY000).

    A part is committed, and MariaDB Connector/J would report the usual 70100 as a timeout worth a retry.
    """

    def __init__(self) -> None:
        super().__init__(
            Errno.QUERY_INTERRUPTED,
            "HY000",
            "The cluster's leader changed in the middle of this procedure or multi-statement query. What it "
            "had committed stays, and the rest was not executed: check the data before you run it again",
        )


class NotRetried(ProxyError):
    """Two servers were lost under the statement; an open transaction goes on without it (1317, HY000).

    The state is that of `CutInTwo`, for the same reason.
    """

    def __init__(self) -> None:
        super().__init__(Errno.QUERY_INTERRUPTED, "HY000", "Query execution was interrupted")


class NoLeader(ProxyError):
    """No leader took the statement within the timeout, and nothing was executed.

    Args:
        waited_seconds: the timeout.
        last_failure: why the last attempt to reach a leader failed.
        leads: a writable leader exists, but this session cannot reach it.
    """

    def __init__(self, waited_seconds: float, last_failure: str = "", *, leads: bool = False) -> None:
        if leads:
            why = last_failure or "too many connections are being opened to it at once"
            what = f"This node has not reached the cluster's leader for {waited_seconds:.0f} s ({why})"
            ask = "check the network between them, and whether a machine is overloaded"
        else:
            why = f" ({last_failure})" if last_failure else ""
            what = f"The cluster has had no writable leader for {waited_seconds:.0f} s{why}"
            ask = "check that a majority of the voters is up"
        super().__init__(
            Errno.OPTION_PREVENTS_STATEMENT,
            "HY000",
            f"{what}, so the statement was not executed. See `wolfscale status` and {ask}, then try again",
        )


class DataTooOld(ProxyError):
    """The server for reads may be staler than allowed, and no leader took the read (1290, HY000)."""

    def __init__(self, max_seconds: float) -> None:
        super().__init__(
            Errno.OPTION_PREVENTS_STATEMENT,
            "HY000",
            f"This node's data may be more than {max_seconds:g} s old (max_staleness_seconds) and no leader "
            "can be reached, so the statement was not executed; connect to another node, or see `wolfscale "
            "status`, then try again",
        )


class NoReplica(ProxyError):
    """No replica could run a read in time, and its user's reads do not go to the leader (1290, HY000)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.OPTION_PREVENTS_STATEMENT,
            "HY000",
            "The read was not executed, since the replica is behind or down and this user's reads do not "
            "fall back to the leader ([proxy] users_without_fallback). Try again, connect to another "
            "follower, or choose a weaker consistency level",
        )


class LeaderFull(ProxyError):
    """The leader's MariaDB is at its connection limit, and nothing was executed (1040, HY014)."""

    def __init__(self, waited_seconds: float) -> None:
        super().__init__(
            Errno.CON_COUNT_ERROR,
            "HY014",
            "Too many connections: the leader's MariaDB has had no free connection for "
            f"{waited_seconds:.0f} s, so the statement was not executed; raise its max_connections",
        )


class SessionLost(ProxyError):
    """Session state that only the leader held (temporary tables, locks, user variables) was lost with it."""

    def __init__(self, what: str) -> None:
        super().__init__(
            Errno.CONNECTION_KILLED,
            "70100",
            "The cluster's leader changed, or MariaDB ended its connection (KILL), and this session has "
            f"lost its {what}; connect again",
            fatal=True,
        )


class DefinitionsUnread(ProxyError):
    """The leader's node has not said which session state a statement's stored programs use (1290)."""

    def __init__(self, why: str) -> None:
        super().__init__(
            Errno.OPTION_PREVENTS_STATEMENT,
            "HY000",
            "The statement was not run, since the cluster's leader could not read the definitions of the "
            f"stored programs that this session uses ({why}): see `wolfscale status`, then try again",
        )


class SettingsRefused(ProxyError):
    """The leader rejects settings that the session made elsewhere, and would at every statement (1927)."""

    def __init__(self, error: ServerError) -> None:
        super().__init__(
            Errno.CONNECTION_KILLED,
            "70100",
            "The leader's MariaDB rejects a setting that this session has made on another server "
            f"({error.errno}: {error.message}); connect again",
            fatal=True,
        )


class PasswordExpired(ProxyError):
    """The account's password has expired; the message is MariaDB's own (1820)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.MUST_CHANGE_PASSWORD, "HY000", "You must SET PASSWORD before executing this statement"
        )


class DivergingProgram(ProxyError):
    """A stored program of the session has run and has set a variable that no session may set (1227)."""

    def __init__(self, names: str) -> None:
        super().__init__(
            Errno.SPECIFIC_ACCESS_DENIED_ERROR,
            "42000",
            f"A stored program that this session ran has set {names}, which WolfScale does not allow, so "
            "the session ends. The program was executed, and what it changed may differ from server to "
            'server: remove the SET from it, and see "Inside a stored program" in docs/refused.md',
            fatal=True,
        )


class LoginNotRepeatable(ProxyError):
    """The session's login was valid for one connection, which is lost or is not to the leader (1927)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.CONNECTION_KILLED,
            "70100",
            "The session needs a new connection to the cluster's leader, but the proxy cannot repeat a "
            "login with this account's authentication plugin: connect again",
            fatal=True,
        )


class ConnectionKilled(ProxyError):
    """The session was killed. As in MariaDB, only a session that has killed itself gets this error."""

    def __init__(self) -> None:
        super().__init__(Errno.CONNECTION_KILLED, "70100", "Connection was killed", fatal=True)


class QueryInterrupted(ProxyError):
    """A KILL has interrupted the statement."""

    def __init__(self) -> None:
        super().__init__(Errno.QUERY_INTERRUPTED, "70100", "Query execution was interrupted")


class ProxyStopping(ProxyError):
    """The command was not run because this proxy is shutting down (1053, 08S01)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.SERVER_SHUTDOWN,
            "08S01",
            "This proxy is being stopped, so the statement was not executed: connect to another node or "
            "proxy",
            fatal=True,
        )


class InterruptedByStop(ProxyError):
    """The proxy has interrupted the statement because it is shutting down (1317, HY000).

    A part of it may have lasted, so this must not look like a lost connection, after which Laravel repeats a
    statement. That rules out 1053 with its state 08S01, and words such as "server is shutting down".
    """

    def __init__(self) -> None:
        super().__init__(
            Errno.QUERY_INTERRUPTED,
            "HY000",
            "This proxy is being stopped, so the statement was interrupted and rolled back. Only what it had "
            "already committed stays, as a procedure may have, and its changes of non-transactional tables. "
            "Connect to another node or proxy",
        )


class UnfinishedAtStop(OutcomeUnknown):
    """The proxy is shutting down, and could neither interrupt the statement nor wait for its end."""

    def __init__(self) -> None:
        super().__init__(
            "This proxy is being stopped, and the statement could not be interrupted in time, so whether it "
            "is committed is unknown: check the data through another node before you try again"
        )


class BackendUnavailable(ProxyError):
    """No MariaDB could be reached for the session."""

    def __init__(self, message: str) -> None:
        super().__init__(Errno.SERVER_SHUTDOWN, "08S01", message, fatal=True)


class AccountsLost(BackendUnavailable):
    """The leader's MariaDB was lost while it was asked for accounts; the next leader's can be asked."""

    def __init__(self) -> None:
        super().__init__(
            "The accounts cannot be read now, since the leader's MariaDB is lost. See `wolfscale status`, "
            "then try again"
        )


class NodeUnavailable(ProxyError):
    """The node that `wolfscale_node` names cannot run the statement, and no other node may (1105)."""

    def __init__(self, node: str, why: str) -> None:
        super().__init__(
            Errno.UNKNOWN_ERROR,
            "HY000",
            f"The node '{node}' (wolfscale_node) cannot run the statement: {why}. See SHOW WOLFSCALE "
            "MEMBERS, and try again or choose another node",
        )


class NotOnChosenNode(ProxyError):
    """The statement is refused while the client has chosen a node (1235)."""

    def __init__(self, why: str) -> None:
        super().__init__(
            Errno.NOT_SUPPORTED_YET,
            "42000",
            f"The statement was not executed, since wolfscale_node is set and {why}. For the usual routing, "
            "leave out the hint or SET wolfscale_node = ''",
        )


class ControlLost(WolfScaleError):
    """The node at the other end of the control stream is gone or did not respond."""


class ControlMoved(ControlLost):
    """A standalone proxy has lost the node that it asked, and another node can reach the same leader."""
