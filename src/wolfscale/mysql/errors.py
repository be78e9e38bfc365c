"""These exceptions say what went wrong on a MariaDB connection, and whose fault it was.

`LocalProtocolError` is a mistake of the calling code, and `RemoteProtocolError` is a mistake of the peer (it
carries the error to respond with). `ConnectionLost` is nobody's fault. `ServerError` is the server's own
error.
"""

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.redaction import redact


class ProtocolError(WolfScaleError):
    """All errors of the wire protocol derive from this class."""


class LocalProtocolError(ProtocolError):
    """Our own code asked for something that the protocol, or the state of the connection, forbids."""


class RemoteProtocolError(ProtocolError):
    """The peer sent malformed bytes, or more bytes than it is allowed to.

    Attributes:
        errno: the error number to respond with before closing; by default 1835, malformed packet.
        sqlstate: the SQLSTATE of that error number.
    """

    def __init__(self, message: str, *, errno: int = Errno.MALFORMED_PACKET, sqlstate: str = "HY000") -> None:
        super().__init__(message)
        self.errno = errno
        self.sqlstate = sqlstate


class ConnectionLost(ProtocolError):
    """The connection broke or was closed; the outcome of a statement in flight is unknown."""


class ServerError(WolfScaleError):
    """A MariaDB server responded with an error; the exception's text omits statements and values.

    Attributes:
        errno: the server's error number, e.g. 1062.
        sqlstate: the five-character SQLSTATE; "HY000" if the server sent none.
        message: the server's error message, unchanged. It is for the client whose statement failed, and
            never for a log or a status.
    """

    def __init__(self, errno: int, sqlstate: str, message: str) -> None:
        super().__init__(f"{errno} ({sqlstate}): {redact(message)}")
        self.errno = errno
        self.sqlstate = sqlstate
        self.message = message
