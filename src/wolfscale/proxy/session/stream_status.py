"""The proxy itself responds to SHOW STATUS LIKE 'Ssl_cipher', 'Ssl_version' and 'Compression'.

Applications inspect their connection this way, and MariaDB would describe the proxy's connection instead. The
proxy responds only to these exact queries, and only if the client uses the feature. Other ways to read the
variables (information_schema, other patterns) go to MariaDB. Connector/J prefixes the query with a SET
STATEMENT for its timeout and row limit.
"""

import re

import trio

from wolfscale.host.net.streams import NonblockingStream
from wolfscale.host.net.tls import TlsSocket
from wolfscale.proxy.login.compression import CompressedStream

_MAX_BYTES = 160
_STATUS_QUERY = re.compile(
    rb"\s*(?:SET\s+STATEMENT\s+(?:(?:max_statement_time|SQL_SELECT_LIMIT)\s*=\s*[\d.]+[\s,]+)+FOR\s+)?"
    rb"SHOW\s+(?:(?:SESSION|LOCAL)\s+)?STATUS\s+LIKE\s+"
    rb"(?P<quote>['\"])(?P<name>Ssl_version%?|Ssl_cipher|Compression)(?P=quote)\s*;?\s*",
    re.IGNORECASE,
)


def stream_status(stream: trio.abc.Stream) -> dict[str, str]:
    """Return the TLS and compression status variables of a client's stream; empty if it uses neither."""
    status = {}
    if isinstance(stream, CompressedStream):
        status["Compression"] = "ON"
        stream = stream.inner
    if isinstance(stream, NonblockingStream) and isinstance(stream.socket, TlsSocket):
        status["Ssl_cipher"] = stream.socket.cipher()
        status["Ssl_version"] = stream.socket.version() or ""
    return status


def asked_stream_status(sql: bytes) -> str | None:
    """Return the TLS or compression status variable that a query asks for, or None for any other query.

    Double quotes are taken as string quotes, whatever the session's `sql_mode`.
    """
    found = _STATUS_QUERY.fullmatch(sql) if len(sql) <= _MAX_BYTES else None
    return None if found is None else found["name"].rstrip(b"%").capitalize().decode("ascii")
