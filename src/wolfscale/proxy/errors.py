"""Errors between a client and the cluster, with what the client is told."""

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError


def is_of_demoted(error: ServerError) -> bool:
    """Whether a leader refused a statement since it is about to stop being one.

    A user's own read-only transaction gives 1792, and is nobody's business.
    """
    return error.errno == Errno.OPTION_PREVENTS_STATEMENT and "read-only" in error.message


def is_interruption(error: ServerError) -> bool:
    """Whether a statement may have failed since it was interrupted.

    One that waits for a table's next AUTO_INCREMENT value fails with an error of its own then.
    """
    return error.errno in (Errno.QUERY_INTERRUPTED, Errno.AUTOINC_READ_FAILED)


class ProxyError(WolfScaleError):
    """An error that the client is answered with.

    Drivers act on the SQLSTATE. Both Connector/Js and HikariCP take class 08 for a lost connection, and may
    send statements again on another, so only an error that ends the session has it. HY000 is no way out for a
    number that has class 08 in MariaDB: MySQL Connector/J replaces HY000 with the number's usual state.

    Attributes:
        errno: the error number in the ERR packet.
        sqlstate: five characters.
        fatal: whether the session ends with it.
    """

    def __init__(self, errno: int, sqlstate: str, message: str, *, fatal: bool = False) -> None:
        super().__init__(message)
        self.errno = errno
        self.sqlstate = sqlstate
        self.fatal = fatal


class RefusedStatement(ProxyError):
    """The statement would cut one server loose from the cluster, or cannot be executed on all of it."""


class OutcomeUnknown(ProxyError):
    """The connection to the leader broke while a statement was on its way (1180, HY000).

    The standard's states for an unknown outcome, 08007 and 40003, are in the classes of a lost connection and
    of a rollback, after which drivers and applications run the statement again.
    """

    def __init__(self, message: str) -> None:
        # 1180 is the server's "error during COMMIT". 2013, "lost connection during query", is a client's own
        # number: MariaDB's library takes an error with such a one for a malformed packet.
        super().__init__(Errno.ERROR_DURING_COMMIT, "HY000", message)


class ResponseLost(ProxyError):
    """The leader was lost after it had committed, and its answer is not known (1180, HY000)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.ERROR_DURING_COMMIT,
            "HY000",
            "The statement was executed and committed, but its answer was lost with the cluster's leader: "
            "do not run it again",
        )


class TransactionLost(ProxyError):
    """The leader's connection was lost under an open transaction, which is rolled back (1213, 40001)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.LOCK_DEADLOCK,
            "40001",
            "The cluster's leader changed, or MariaDB ended its connection (KILL); "
            "the transaction was rolled back: try it again",
        )


class DiagnosticsLost(ProxyError):
    """What an earlier statement has left, such as warnings, was lost with its server (1213, 40001)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.LOCK_DEADLOCK,
            "40001",
            "What this asks about was lost with the server that ran the statement before: try again from "
            "that statement on",
        )


class CutInTwo(ProxyError):
    """A statement of several steps was ended by a change of the leader, between two of them (1317, HY000).

    A part is committed, and MariaDB Connector/J reports the usual 70100 as a timeout that is worth a retry.
    """

    def __init__(self) -> None:
        super().__init__(
            Errno.QUERY_INTERRUPTED,
            "HY000",
            "The cluster's leader changed in the middle of this procedure or text: what it had committed by "
            "then stays, and the rest was not run",
        )


class NoLeader(ProxyError):
    """No leader took the statement within the bound; nothing was executed.

    Args:
        waited_seconds: the bound.
        last_failure: why the last attempt to reach one failed.
        leads: whether there is one that takes writes, only not for this session.
    """

    def __init__(self, waited_seconds: float, last_failure: str = "", *, leads: bool = False) -> None:
        if leads:
            why = last_failure or "too many connections are being opened to it at once"
            what = f"This node has not reached the cluster's leader for {waited_seconds:.0f} s ({why})"
            ask = "is the network between them up, or is a machine overloaded?"
        else:
            why = f" ({last_failure})" if last_failure else ""
            what = f"The cluster has had no writable leader for {waited_seconds:.0f} s{why}"
            ask = "is a majority of the nodes up?"
        super().__init__(
            Errno.OPTION_PREVENTS_STATEMENT,
            "HY000",
            f"{what}, so the statement was not executed; {ask} See `wolfscale status`, then try again",
        )


class DataTooOld(ProxyError):
    """The server for reads may be staler than is allowed, and no leader took the read (1290, HY000)."""

    def __init__(self, max_seconds: float) -> None:
        super().__init__(
            Errno.OPTION_PREVENTS_STATEMENT,
            "HY000",
            f"The data here may be more than {max_seconds:g} s old (max_staleness_seconds) and no leader can "
            "be reached, so the statement was not executed; connect to another node, or see `wolfscale "
            "status`, then try again",
        )


class LeaderFull(ProxyError):
    """The leader's MariaDB has had no room for another connection; nothing was executed (1040, HY014)."""

    def __init__(self, waited_seconds: float) -> None:
        super().__init__(
            Errno.CON_COUNT_ERROR,
            "HY014",
            f"Too many connections: the MariaDB of the cluster's leader has had no room for another one for "
            f"{waited_seconds:.0f} s, so the statement was not executed; raise its max_connections",
        )


class SessionLost(ProxyError):
    """What the session kept on the leader only (temporary tables, locks, user variables) died with it."""

    def __init__(self, what: str) -> None:
        super().__init__(
            Errno.CONNECTION_KILLED,
            "70100",
            "The cluster's leader changed, or MariaDB ended its connection (KILL), and this "
            f"session's {what} went with it; connect again",
            fatal=True,
        )


class SettingsRefused(ProxyError):
    """The leader's server refuses what the session has set elsewhere, and would at each statement (1927)."""

    def __init__(self, error: ServerError) -> None:
        super().__init__(
            Errno.CONNECTION_KILLED,
            "70100",
            "The leader's MariaDB does not take what this session has set on another server "
            f"({error.errno}: {error.message}); connect again",
            fatal=True,
        )


class PasswordExpired(ProxyError):
    """In MariaDB's own words (1820)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.MUST_CHANGE_PASSWORD, "HY000", "You must SET PASSWORD before executing this statement"
        )


class DivergingProgram(ProxyError):
    """A stored program of the session has set what no session may, and was executed (1227)."""

    def __init__(self, names: str) -> None:
        super().__init__(
            Errno.SPECIFIC_ACCESS_DENIED_ERROR,
            "42000",
            f"A stored program that this session ran has set {names}, which WolfScale allows for nobody, and "
            "the session ends. The program was executed, and what it changed may differ from server to "
            'server: take the SET out of it, and see "Inside a stored program" in docs/refused.md',
            fatal=True,
        )


class LoginNotRepeatable(ProxyError):
    """The session's login was good for one connection, which is lost or is not the leader's (1927)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.CONNECTION_KILLED,
            "70100",
            "The session needs a new connection to the cluster's leader, and by this account's plugin only "
            "the client itself can log in: connect again",
            fatal=True,
        )


class ConnectionKilled(ProxyError):
    """Somebody has killed the session; told only to a session that has killed itself, as MariaDB does."""

    def __init__(self) -> None:
        super().__init__(Errno.CONNECTION_KILLED, "70100", "Connection was killed", fatal=True)


class QueryInterrupted(ProxyError):
    """Somebody has killed the statement."""

    def __init__(self) -> None:
        super().__init__(Errno.QUERY_INTERRUPTED, "70100", "Query execution was interrupted")


class ProxyStopping(ProxyError):
    """The command was not run, since this proxy is about to end (1053, 08S01)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.SERVER_SHUTDOWN,
            "08S01",
            "This proxy is being stopped, and nothing was run: connect again, to another one",
            fatal=True,
        )


class BackendUnavailable(ProxyError):
    """No MariaDB could be reached for the session."""

    def __init__(self, message: str) -> None:
        super().__init__(Errno.SERVER_SHUTDOWN, "08S01", message, fatal=True)


class ControlLost(WolfScaleError):
    """The node at the other end of the control stream is gone or did not answer."""
