"""The proxy's pool takes these steps between two sessions on one connection.

COM_RESET_CONNECTION and COM_CHANGE_USER run `THD::change_user` (MariaDB sql/sql_class.cc). It ends the
transaction, drops locks, handlers, temporary tables, prepared statements, user variables and the last values
of sequences, and copies the session variables from the global ones. It keeps the following state, which a
stored function or a trigger may have changed:

* the role, which `acl_authenticate` (sql/sql_acl.cc) replaces only with a default role: it is set to NONE;
* the profiling history: a connection that has one is closed;
* FOUND_ROWS(): a query without rows overwrites it;
* the socket's timeouts and packet limits, copied from variables at connect and by SET: they are part of the
  connection's identity, with its account, and a connection whose identity changes at the login is closed.

Only COM_CHANGE_USER reloads the account's privileges, so every session begins with it.
"""

from collections.abc import Sequence
from typing import NamedTuple

from wolfscale.mysql.auth import scramble
from wolfscale.mysql.commands import ChangeUser
from wolfscale.mysql.constants import NATIVE_PASSWORD, Command
from wolfscale.mysql.errors import RemoteProtocolError
from wolfscale.mysql.handshake import parse_auth_switch
from wolfscale.mysql.own_queries import in_utf8, select
from wolfscale.mysql.results import EOF_HEADER, ERROR_HEADER, OK_HEADER, parse_error
from wolfscale.mysql.transport import PacketStream

_QUERY = bytes((Command.QUERY,))
_RESET = bytes((Command.RESET_CONNECTION,))
_IDENTITY = (
    "CONCAT_WS(',',CURRENT_USER(),@@max_allowed_packet,@@net_buffer_length,@@net_read_timeout,"
    "@@net_retry_count,@@net_write_timeout,@@init_connect)"
)
END_SESSION = (
    _QUERY + select(_IDENTITY, "LENGTH(@@init_connect)+@@GLOBAL.max_user_connections>0"),
    _RESET,
    _QUERY + b"SET ROLE NONE",
    _QUERY + b"SET STATEMENT sql_select_limit=1 FOR SHOW PROFILES",
)
"""These commands end a session; `parse_ended` reads their rows."""


class Ended(NamedTuple):
    """This record describes a connection whose session has ended without leaving any state behind.

    Attributes:
        identity: the connection's account and socket settings, for `identity_check`.
        is_restricted: whether the server runs `init_connect` for new connections, or limits the connections
            of each account.
    """

    identity: bytes
    is_restricted: bool


def parse_ended(results: Sequence[Sequence[Sequence[bytes | None]]]) -> Ended | None:
    """Parse the results of the `END_SESSION` commands; return None if the connection must be closed."""
    match results:
        case [[[bytes(identity), restricted]], _, _, []]:
            return Ended(identity, restricted != b"0")
    return None


def identity_check(identity: bytes) -> bytes:
    """Build the query that follows the next login, and returns a row if the connection must be closed.

    If the query returns no row, it also sets FOUND_ROWS() to 0.
    """
    return _QUERY + f"SELECT 1 FROM DUAL WHERE {in_utf8(_IDENTITY)}<>X'{identity.hex()}' LIMIT 1".encode()


def queue_change_user(packets: PacketStream, command: ChangeUser, sha1: bytes, challenge: bytes) -> None:
    """Queue COM_CHANGE_USER together with its auth response, since the server repeats its challenge."""
    packets.queue(command.build(), sequence=0)
    packets.queue(scramble(sha1, challenge), sequence=2)


async def read_change_user(packets: PacketStream, challenge: bytes) -> bytes:
    """Read the server's side of a login that `queue_change_user` has sent, and return its OK packet.

    Raises: the errors of `expect_ok`.
    """
    payload = await packets.read()
    if payload[:1] == bytes((EOF_HEADER,)):
        switch = parse_auth_switch(payload)
        if switch.plugin != NATIVE_PASSWORD or switch.salt != challenge:
            raise RemoteProtocolError("the server asks something else than before")
        payload = await packets.read()
    return expect_ok(payload)


def expect_ok(payload: bytes) -> bytes:
    """Check that a packet is the OK packet that ends a login, and return it.

    Raises:
        ServerError: the server refused the login.
        RemoteProtocolError: the server sent another kind of packet.
    """
    if payload[:1] == bytes((ERROR_HEADER,)):
        raise parse_error(payload)
    if payload[:1] != bytes((OK_HEADER,)):
        raise RemoteProtocolError("the server's login ended in no OK packet")
    return payload
