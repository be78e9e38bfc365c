"""A worker caches accounts and the server's greeting for a moment, for clients that reconnect often.

MariaDB itself still admits each client, by its current accounts. The cached accounts only recover the secret
behind an auth response. If a response does not match them, the accounts are read again.
"""

import time
from collections.abc import Sequence

from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.mysql.handshake import Greeting
from wolfscale.proxy.cluster.accounts import Account, Authenticated, AuthResponse, proven

KEPT_SECONDS = 1.0
MAX_ENTRIES = 256


class RecentAccounts:
    """This cache holds the accounts and the greeting that one worker has read in the last second."""

    def __init__(self) -> None:
        self._known: dict[str, tuple[float, Sequence[Account]]] = {}
        self._greeted: tuple[float, Greeting | None] = 0.0, None
        self._redefined = 0

    def forget_before(self, redefined: int) -> None:
        """Forget the accounts if `Progress.redefined` has grown, as it does with each account statement."""
        if redefined > self._redefined:
            self._known, self._redefined = {}, redefined

    def note_greeting(self, greeting: Greeting) -> None:
        """Cache the local server's greeting."""
        self._greeted = time.monotonic(), greeting

    @property
    def greeting(self) -> Greeting | None:
        """Return the cached greeting, whose challenge must not be reused, or None if it is too old."""
        since, greeting = self._greeted
        return greeting if time.monotonic() - since <= KEPT_SECONDS else None

    def note(self, user: str, accounts: Sequence[Account], redefined: int = 0) -> None:
        """Cache the accounts for a user name, unless one of them authenticates by the unix socket.

        Args:
            user: the user name.
            accounts: the accounts that it may match.
            redefined: `Progress.redefined` before the login waited for its server.
        """
        if len(self._known) >= MAX_ENTRIES:
            self._known.clear()
        if redefined >= self._redefined and not any(account.trusts_the_socket for account in accounts):
            self._known[user] = time.monotonic(), accounts

    def have_passwords_only(self, user: str, *, secure: bool = False) -> bool:
        """Return whether all cached accounts for a user name use only mysql_native_password.

        Args:
            user: the user name.
            secure: the client uses TLS, so also check that no account requires TLS towards MariaDB.
        """
        _, accounts = self._known.get(user, (0.0, ()))
        return all(
            method.plugin == NATIVE_PASSWORD and not (secure and account.tls)
            for account in accounts
            for method in account.methods
        )

    def checked(
        self, user: str, auth_response: AuthResponse, greeting: Greeting, *, secure: bool
    ) -> Authenticated | None:
        """Verify an auth response from the cache, but only if a server would ask the client nothing more."""
        if greeting.plugin != NATIVE_PASSWORD or not self.have_passwords_only(user, secure=secure):
            return None
        return self.proven(user, auth_response)

    def proven(self, user: str, auth_response: AuthResponse) -> Authenticated | None:
        """Verify a native-password response against the cached accounts; return None if that fails."""
        since, accounts = self._known.get(user, (0.0, ()))
        if auth_response.plugin != NATIVE_PASSWORD or time.monotonic() - since > KEPT_SECONDS:
            return None
        return proven(accounts, auth_response)
