"""This module responds to a server's challenges during a client's login."""

from wolfscale.mysql.auth import scramble, sha2_scramble
from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.mysql.errors import LocalProtocolError
from wolfscale.mysql.handshake import parse_auth_switch
from wolfscale.mysql.results import EOF_HEADER, ERROR_HEADER, OK_HEADER, parse_error
from wolfscale.mysql.transport import PacketStream

_SHA2 = "caching_sha2_password"
_CACHED, _SEND_PASSWORD = b"\x01\x03", b"\x01\x04"


async def finish_login(
    packets: PacketStream, user: str, sha1_password: bytes | None, password: str | None
) -> None:
    """Respond until the server accepts the login.

    `password` may be sent, so it must be None without TLS.
    """
    while (payload := await packets.read())[:1] != bytes((OK_HEADER,)):
        if payload[:1] == bytes((ERROR_HEADER,)):
            raise parse_error(payload)
        if payload[:1] == bytes((EOF_HEADER,)):
            switch = parse_auth_switch(payload)
            if switch.plugin == NATIVE_PASSWORD:
                await packets.write(scramble(sha1_password, switch.salt) if sha1_password else b"")
            # Without TLS this plugin works only from the server's cache, which a restart empties.
            elif switch.plugin == _SHA2 and password is not None:
                await packets.write(sha2_scramble(password, switch.salt) if password else b"")
            else:
                advice = "that needs --tls" if switch.plugin == _SHA2 else f"give it {NATIVE_PASSWORD}"
                raise LocalProtocolError(f"the account {user!r} logs in by {switch.plugin}; {advice}")
        elif payload == _SEND_PASSWORD and password is not None:
            await packets.write(password.encode() + b"\0")
        elif payload != _CACHED or password is None:
            raise LocalProtocolError(f"the account {user!r} requires a login dialogue that is not supported")
