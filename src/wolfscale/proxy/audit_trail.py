"""The audit trail gets what the proxy refuses or does itself, since no server's audit plugin sees that.

An error's message may repeat a value of the statement, so a line has only the error's number.

The relay makes no errors, but leaves them to the session's task. So each goes through `Session._send_error`,
or through the listener during a login, and a statement that succeeds meets none of this code.
"""

import re
from typing import Final

from wolfscale.common.logs import audit
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.proxy_protocol import client_address
from wolfscale.proxy.sql.digest_text import DigestText

LOGIN_REFUSED: Final = "a login was refused"
REFUSED: Final = "a statement was refused"
FAILED: Final = "a statement failed in the proxy"
KILLED: Final = "a client has killed statements or sessions"
SETS_GLOBALS: Final = "a client has the node set global variables"
READS_LOG: Final = "a client reads the binary log"

_ACCESS_RULE_CLASS: Final = "42"
_OTHER_REFUSALS: Final = frozenset(
    {
        Errno.KILL_DENIED_ERROR,
        Errno.MUST_CHANGE_PASSWORD,
        Errno.OPTION_PREVENTS_STATEMENT,
        Errno.UNKNOWN_COM_ERROR,
    }
)
_MAY_PRECEDE_VALUE: Final = re.compile(r"(IDENTIFIED\b|PASSWORD\b|\?(?=\w))(?:`[^`]*`|[^;])+", re.IGNORECASE)
"""No server has parsed the statement, so a missing or a stray quote may make a value look like words."""


def login_refused(user: str, proxy_header: bytes, errno: int, **what: object) -> None:
    """Record a refused login; `user` is empty if the client has not sent its name yet."""
    audit.refusal(LOGIN_REFUSED, who=user, origin=_origin(proxy_header), error=int(errno), **what)


def command_failed(
    user: str, proxy_header: bytes, errno: int, sqlstate: str, *, command: str, digest: DigestText | None
) -> None:
    """Record an error that the proxy itself sends in response to a command of a session."""
    is_refusal = sqlstate.startswith(_ACCESS_RULE_CLASS) or errno in _OTHER_REFUSALS
    audit.refusal(
        REFUSED if is_refusal else FAILED,
        who=user,
        origin=_origin(proxy_header),
        error=int(errno),
        command=command,
        statement=_MAY_PRECEDE_VALUE.sub(r"\1 ...", digest.text) if digest else "",
    )


def action(event: str, user: str, proxy_header: bytes, **what: object) -> None:
    """Record what a node does for a client, which a server would ascribe to the node's own account."""
    audit.action(event, who=user, origin=_origin(proxy_header), **what)


def _origin(proxy_header: bytes) -> str:
    address = client_address(proxy_header)
    return address.rpartition(":")[0] or address
