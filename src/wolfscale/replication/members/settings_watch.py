"""Each member watches whether the members' settings agree.

A notice carries only a digest of its member's settings. A peer asks for the settings when it sees a digest
that it does not know, so members that agree exchange nothing more.
"""

import contextlib
import hashlib
from collections.abc import Awaitable, Callable, Mapping

import msgspec

from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.errors import WolfScaleError
from wolfscale.replication.members.settings import (
    Difference,
    MemberSettings,
    ServerVariables,
    differences,
    without_secrets,
)

RPC = "settings.show"
POLL_SECONDS = 1.0

Announced = Mapping[str, tuple[str, str]]
"""The peers that were heard from lately are given by name, each with its address and its digest."""


class SettingsWatch:
    """The watch compares this member's settings with those of its peers.

    Args:
        name: this member's name.
        keys: a function that returns the keys of the current configuration that should agree.
        server: a function that returns the server's variables, or None unless a server serves.
        secret: the cluster's secret, with which secret values are hashed.
        peers: a function that returns what the peers announce.
        fetch: a function that calls `respond` of the member at an address.
        announce: a function that takes the digest for this member's notices.

    Attributes:
        differences: the settings that differed at the last comparison.
    """

    def __init__(
        self,
        name: str,
        *,
        keys: Callable[[], dict[str, str]],
        server: Callable[[], ServerVariables | None],
        secret: bytes,
        peers: Callable[[], Announced],
        fetch: Callable[[str], Awaitable[bytes]],
        announce: Callable[[str], None],
    ) -> None:
        self.differences: tuple[Difference, ...] = ()
        self._name = name
        self._keys = keys
        self._server = server
        self._secret = secret
        self._peers = peers
        self._fetch = fetch
        self._announce = announce
        self._own: MemberSettings | None = None
        self._encoded = msgspec.msgpack.encode(MemberSettings())
        self._known: dict[str, MemberSettings] = {}
        self._compared: dict[str, MemberSettings] = {}

    async def respond(self, _request: bytes) -> bytes:
        """Return this member's settings to a peer."""
        return self._encoded

    async def run(self) -> None:
        """Compare the settings once a second, until cancelled."""
        while True:
            await self.compare()
            await sleep_aligned(POLL_SECONDS)

    def forget(self) -> None:
        """Announce and report nothing until the settings are compared again."""
        self._announce("")
        self.differences, self._compared = (), {}

    async def compare(self) -> None:
        """Announce this member's settings, fetch those that are new, and update `differences`."""
        digests = {self._name: self._announce_own()}
        for name, (address, digest) in self._peers().items():
            digests[name] = digest
            if digest and digest not in self._known:
                # A peer that cannot be asked has other findings, and is asked again.
                with contextlib.suppress(WolfScaleError, msgspec.MsgspecError):
                    digests[name] = self._learn(await self._fetch(address))
        compared = {name: self._known[each] for name, each in sorted(digests.items()) if each in self._known}
        self._known = {digests[name]: settings for name, settings in compared.items()}
        if compared != self._compared:
            self._compared, self.differences = compared, differences(compared)

    def _announce_own(self) -> str:
        own = MemberSettings(keys=self._keys(), server=self._server())
        if own != self._own:
            server = None if own.server is None else without_secrets(own.server, self._secret)
            shared = MemberSettings(keys=own.keys, server=server)
            self._own, self._encoded = own, msgspec.msgpack.encode(shared, order="deterministic")
        digest = self._learn(self._encoded)
        self._announce(digest)
        return digest

    def _learn(self, encoded: bytes) -> str:
        digest = hashlib.blake2b(encoded, digest_size=8).hexdigest()
        if digest not in self._known:
            self._known[digest] = msgspec.msgpack.decode(encoded, type=MemberSettings)
        return digest
