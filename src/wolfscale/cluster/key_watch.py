"""A node announces which certificates and secrets it has loaded, and who still needs the previous secret."""

from collections.abc import Callable, Iterable, Sequence

from wolfscale.cluster.announcement import Announcement
from wolfscale.common.tasks.timers import sleep_aligned
from wolfscale.host.security.expiry import POLL_SECONDS, CertificateWatch, Loaded, Renewable
from wolfscale.host.security.keys import fingerprint
from wolfscale.node.membership.identity import ClusterSecret
from wolfscale.node.node import Node

_NAMED = 10
"""A notice names at most this many users of the previous secret."""


class KeyWatch:
    """The watch has the node's renewed certificates loaded, and keeps the node's notice up to date.

    Args:
        node: the Raft node, whose peers may have only the previous secret.
        secret: the secrets with which the node was started.
        announcement: the object that adds the findings to the node's notices.
        given: the operator's certificates for clients.
        http_clients: a function that names the HTTP clients that have lately sent a previous token.
    """

    def __init__(
        self,
        node: Node,
        secret: ClusterSecret,
        announcement: Announcement,
        given: Sequence[Renewable],
        http_clients: Callable[[], Iterable[str]],
    ) -> None:
        self._node = node
        self._announcement = announcement
        self._certificates = CertificateWatch([node.dialer.credentials, *given])
        self._http_clients = http_clients
        announcement.show_of_host(
            secret_fingerprint=fingerprint(secret.value),
            previous_secret_fingerprint=fingerprint(secret.previous) if secret.previous else "",
        )

    async def run(self) -> None:
        """Look at the files and the peers, until cancelled."""
        while True:
            loaded = await self._certificates.look()
            dated = (each for each in loaded if each.ends)
            soonest = min(dated, key=lambda each: each.ends, default=Loaded(file=""))
            self._announcement.show_of_host(
                certificates=loaded,
                certificate_ends=soonest.ends,
                certificate_due=soonest.due,
                certificate_file=soonest.file,
                previous_secret_users=self._users()[:_NAMED],
            )
            await sleep_aligned(POLL_SECONDS)

    def _users(self) -> tuple[str, ...]:
        # A member's own notice tells which secrets it has.
        members = {member.name for member in self._node.membership.members}
        peers = self._node.acceptor.outdated_peers()
        programs = (f"`wolfscale {name}` at {host}" for name, host in sorted(peers) if name not in members)
        return (*programs, *(f"an HTTP client at {host}" for host in self._http_clients()))
