"""What a login has left, to open the session's other connections with."""

import msgspec

from wolfscale.mysql.handshake import HandshakeResponse


class Credentials(msgspec.Struct, frozen=True, kw_only=True):
    """What opens another connection as the client's user.

    Attributes:
        response: the client's answer at login, capabilities already reduced to what the proxy supports.
        sha1_password: SHA1(password); None for an account without one.
        proxy_header: tells the server the client's address.
        client_capabilities: those that hold between client and proxy.
        clear_password: the password, where the client has shown it.
        reopens: whether another connection can be opened with them.
        tls: whether the account is let in under TLS only, so that its connections need it too.
        leader_only: why the session runs on the leader alone; empty: it does not.
        challenge: the newest one of mysql_native_password that the client was sent, 20 bytes.
    """

    response: HandshakeResponse
    sha1_password: bytes | None
    proxy_header: bytes
    client_capabilities: int
    clear_password: bytes | None = None
    reopens: bool = True
    tls: bool = False
    leader_only: str = ""
    challenge: bytes = b""
