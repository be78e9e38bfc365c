"""Accounts, and the server's greeting, as they were a moment ago, for clients that connect again and again.

MariaDB itself has let the client in, by its accounts of now. These only say what its answer was made from.
Whoever proves nothing by them has the accounts read anew.
"""

import time
from collections.abc import Sequence

from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.mysql.handshake import Greeting
from wolfscale.proxy.cluster.accounts import Account, Authenticated, AuthResponse, proven

KEPT_SECONDS = 1.0
MAX_ENTRIES = 256


class RecentAccounts:
    """Those that one worker has read."""

    def __init__(self) -> None:
        self._known: dict[str, tuple[float, Sequence[Account]]] = {}
        self._greeted: tuple[float, Greeting | None] = 0.0, None

    def note_greeting(self, greeting: Greeting) -> None:
        """Keep what the server beside the node has greeted with."""
        self._greeted = time.monotonic(), greeting

    @property
    def greeting(self) -> Greeting | None:
        """That, but for the challenge; None: it is too old."""
        since, greeting = self._greeted
        return greeting if time.monotonic() - since <= KEPT_SECONDS else None

    def note(self, user: str, accounts: Sequence[Account]) -> None:
        """Keep those for a name; not where the server may have gone by something else than a password."""
        if len(self._known) >= MAX_ENTRIES:
            self._known.clear()
        if not any(account.trusts_the_socket for account in accounts):
            self._known[user] = time.monotonic(), accounts

    def have_passwords_only(self, user: str, *, secure: bool = False) -> bool:
        """Whether whoever has that name logs in by a native password, as far as is known.

        Args:
            user: the name.
            secure: the client came by TLS, and no account shall need that to be told to MariaDB.
        """
        _, accounts = self._known.get(user, (0.0, ()))
        return all(
            method.plugin == NATIVE_PASSWORD and not (secure and account.tls)
            for account in accounts
            for method in account.methods
        )

    def checked(
        self, user: str, proof: AuthResponse, greeting: Greeting, *, secure: bool
    ) -> Authenticated | None:
        """Return what an auth response proves, but only if a server would ask the client nothing more."""
        if greeting.plugin != NATIVE_PASSWORD or not self.have_passwords_only(user, secure=secure):
            return None
        return self.proven(user, proof)

    def proven(self, user: str, proof: AuthResponse) -> Authenticated | None:
        """What an answer proves by them; None: they are too old, or it is not by a native password."""
        since, accounts = self._known.get(user, (0.0, ()))
        if proof.plugin != NATIVE_PASSWORD or time.monotonic() - since > KEPT_SECONDS:
            return None
        return proven(accounts, proof)
