"""Regulars: addresses whose clients make the same log-in again and again, as PHP's do for each request.

The next client from there is expected to be another such one, so its server need not wait until it says so.
"""

import hmac
import time

import msgspec

from wolfscale.mysql.auth import scramble
from wolfscale.mysql.framing import packet
from wolfscale.mysql.handshake import Greeting
from wolfscale.proxy.backend.credentials import Credentials

MOST = 1024
LONGEST_REGULAR_BYTES = 2048
"""Of a log-in's packet, with its connection attributes."""
REMEMBERED_SECONDS = 5.0
"""After one is not expected any more, so that a single log-in renews it. What it has proved is a secret."""


class Regular(msgspec.Struct, kw_only=True):
    """A log-in by a native password, without TLS and compression.

    Attributes:
        around: what the client has sent before and after its answer to the challenge.
        greeting: what it was greeted with.
        credentials: what it has proved.
        database: its default schema, in UTF-8.
        change_of_user: the command by which a server is asked to make it again.
        until: how long greeting and account are taken to be as they were, by the monotonic clock.
        before_write: what the newest of its sessions has set before its first write; None: it had none.
    """

    around: tuple[bytes, bytes]
    greeting: Greeting
    credentials: Credentials
    database: bytes
    change_of_user: bytes
    until: float
    before_write: list[bytes] | None = None

    def is_repeated_by(self, data: bytes, salt: bytes) -> bool:
        """Whether these bytes are the same log-in, whole, with the same password, for another challenge."""
        assert self.credentials.sha1_password is not None
        payload = scramble(self.credentials.sha1_password, salt).join(self.around)
        return hmac.compare_digest(data, packet(payload, 1))


class Regulars:
    """Those of one worker."""

    def __init__(self) -> None:
        self._newest: dict[str, tuple[Regular, bool]] = {}
        """Each address's last log-in, and whether the one before it was the same."""

    def note(self, address: str, log_in: Regular | None) -> None:
        """A task has seen a log-in to its end; None: it has failed, or is of another kind."""
        before, _ = self._newest.pop(address, (None, False))
        if log_in is None:
            return
        if len(self._newest) >= MOST:
            del self._newest[next(iter(self._newest))]
        self._newest[address] = log_in, before is not None and before.around == log_in.around

    def expected(self, address: str) -> Regular | None:
        """The log-in that the next client from there will probably make; None: none is known."""
        log_in, is_repeated = self._newest.get(address, (None, False))
        return log_in if log_in is not None and is_repeated and time.monotonic() < log_in.until else None

    def forget_old(self) -> None:
        """Forget those that have not come for a while."""
        oldest = time.monotonic() - REMEMBERED_SECONDS
        self._newest = {address: noted for address, noted in self._newest.items() if noted[0].until > oldest}
