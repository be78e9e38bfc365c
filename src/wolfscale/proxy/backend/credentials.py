"""The proxy keeps a client's credentials after its login, to open the session's other connections.

They stay in memory only, until the session has ended and its pooled connections are closed or reused. A
remote login sends them to the leader's node, which forgets them afterwards.
"""

import msgspec

from wolfscale.mysql.handshake import HandshakeResponse


class Credentials(msgspec.Struct, frozen=True, kw_only=True):
    """Credentials let the proxy open another connection as the client's user.

    Attributes:
        response: the client's handshake response, with only the capabilities that the proxy supports.
        sha1_password: SHA1(password); None for an account without one.
        proxy_header: the PROXY header that gives the server the client's address.
        client_capabilities: the capability flags in effect between client and proxy.
        clear_password: the password, if the client sent it in clear text.
        reopens: these credentials are enough to open another connection.
        tls: the account requires TLS, so its backend connections need TLS too.
        leader_only: why the session runs on the leader alone; empty if it does not.
        challenge: the newest 20-byte mysql_native_password challenge that the client was sent.
        node: the default of `wolfscale_node`, which the client has appended to its user name; or "".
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
    node: str = ""
