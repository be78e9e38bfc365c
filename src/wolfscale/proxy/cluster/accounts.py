"""This module parses MariaDB's accounts and checks a client's auth response against them, without I/O.

After a server has accepted a login, the proxy checks that the client itself has authenticated. The proxy
connects on the server's unix socket, where the `unix_socket` plugin would take *the proxy's* operating system
user for the client's. So an account with such a method, even as one of several, needs an auth response that
the proxy can verify. The server's OK is enough only if no method of the account checks the socket, as with
PAM.
"""

import base64
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from wolfscale.mysql.auth import parse_stored_hash, sha1_from_response
from wolfscale.mysql.constants import NATIVE_PASSWORD

ED25519 = "ed25519"
CLIENT_ED25519 = "client_ed25519"
PARSEC = "parsec"
_KEY_BYTES = 32
_CHALLENGE_BYTES = 32
_SOCKET_PLUGINS = frozenset({"unix_socket", "auth_socket", "named_pipe"})
"""These server plugins authenticate the operating system user at the other end of the server's socket."""
# These are bits of `access` in mysql.global_priv (MariaDB's sql/privilege.h).
_GRANT_OPTION, _SUPER, _CONNECTION_ADMIN = 1 << 10, 1 << 15, 1 << 32
_ADMINISTRATOR = 1 << 0 | 1 << 25 | 1 << 8 | 1 << 6 | _GRANT_OPTION
"""These are the bits of `mysql.privileges.ADMINISTRATOR_PRIVILEGES`, and that of GRANT OPTION."""


@dataclass(frozen=True, slots=True)
class Method:
    """A method is one way to log in to an account.

    Attributes:
        plugin: the server's authentication plugin.
        stored: the authentication string: a hash, a public key or a name.
    """

    plugin: str
    stored: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Account:
    """An account describes how one `user@host` of mysql.global_priv logs in.

    Attributes:
        user: the user name; empty for the anonymous account.
        host: the host pattern.
        methods: the authentication methods, in the order in which the server tries them.
        tls: the account requires TLS (REQUIRE SSL, X509, SUBJECT ...).
        certificate: the account requires a client certificate.
        access: the bits of the account's own global privileges, without those of its roles.
    """

    user: str
    host: str
    methods: tuple[Method, ...]
    tls: bool = False
    certificate: bool = False
    access: int = 0

    @property
    def has_super(self) -> bool:
        """Return whether the account has the privilege SUPER."""
        return bool(self.access & _SUPER)

    @property
    def is_superuser(self) -> bool:
        """Return whether the account has SUPER and may grant it."""
        return self.has_super and bool(self.access & _GRANT_OPTION)

    @property
    def is_administrator(self) -> bool:
        """Return whether the account itself has the privileges of an administrator."""
        return self.access & _ADMINISTRATOR == _ADMINISTRATOR

    @property
    def administers_connections(self) -> bool:
        """Return whether the account has CONNECTION ADMIN, or SUPER, which includes it before 11.0."""
        return bool(self.access & (_CONNECTION_ADMIN | _SUPER))

    @property
    def trusts_the_socket(self) -> bool:
        """Return whether MariaDB may have taken the proxy's operating system user for the client's."""
        return any(method.plugin in _SOCKET_PLUGINS for method in self.methods)


@dataclass(slots=True)
class AuthResponse:
    """An auth response pairs the last challenge of a login with the client's response to it.

    Attributes:
        salt: the challenge.
        data: the client's response.
        plugin: the *client* plugin that made the response.
        count: how many responses the client has sent, not counting the one in its handshake response.
    """

    salt: bytes
    data: bytes
    plugin: str = NATIVE_PASSWORD
    count: int = 0


class Authenticated(msgspec.Struct, frozen=True):
    """A successful authentication leaves the proxy with these secrets.

    Attributes:
        sha1_password: SHA1(password), if it is known.
        reopens: the proxy can open further connections, because it has a secret or the account needs none.
        clear_password: the password, if the client sent it in clear text.
        password_hash: the plugin's hash of the password, which the client can compute too; empty if there is
            none or the client has no use for it.
    """

    sha1_password: bytes | None
    reopens: bool
    clear_password: bytes | None = None
    password_hash: bytes = b""


def parse_accounts(rows: Iterable[Mapping[str, Any]]) -> tuple[Account, ...]:
    """Parse accounts from rows of mysql.global_priv, which have `user`, `host`, and `priv` as JSON.

    A row whose `priv` is not a JSON object is skipped, since MariaDB accepts no login for it either.
    """
    found = []
    for row in rows:
        try:
            privileges = msgspec.json.decode(str(row["priv"]))
        except msgspec.DecodeError:
            continue
        # Roles are stored in the same table, and would look like accounts without a password.
        if isinstance(privileges, dict) and not privileges.get("is_role"):
            found.append(_account(str(row["user"]), str(row["host"]), privileges))
    return tuple(found)


def _account(user: str, host: str, privileges: Mapping[str, Any]) -> Account:
    # An account that never named a plugin (root of a fresh server) has a native password, perhaps none.
    main = Method(
        str(privileges.get("plugin") or NATIVE_PASSWORD), str(privileges.get("authentication_string") or "")
    )
    methods = [main]
    alternatives = privileges.get("auth_or")
    if isinstance(alternatives, list) and alternatives:
        # An empty object stands for the account's own plugin.
        methods = [
            Method(str(item["plugin"]), str(item.get("authentication_string") or ""))
            if isinstance(item, dict) and item.get("plugin")
            else main
            for item in alternatives
        ]
    kind = privileges.get("ssl_type")
    kind = kind if isinstance(kind, int) else 0
    access = privileges.get("access")
    access = access if isinstance(access, int) else 0
    return Account(
        user=user, host=host, methods=tuple(methods), tls=kind > 0, certificate=kind > 1, access=access
    )


def matched(accounts: Sequence[Account], current_user: str) -> tuple[Account, ...]:
    """Return the account that CURRENT_USER() names, if it is among the given accounts."""
    user, _, host = current_user.rpartition("@")
    return tuple(item for item in accounts if item.user == user and item.host == host)


def proven(accounts: Sequence[Account], auth_response: AuthResponse) -> Authenticated | None:
    """Verify the client's last auth response against the accounts; return None if it cannot be verified."""
    if auth_response.plugin == NATIVE_PASSWORD:
        for stored in _stored(accounts, NATIVE_PASSWORD):
            if not auth_response.data:
                if not stored:
                    return Authenticated(None, reopens=True)
                continue
            double = parse_stored_hash(stored)
            if double is not None:
                sha1 = sha1_from_response(auth_response.data, auth_response.salt, double)
                if sha1 is not None:
                    return Authenticated(sha1, reopens=True, password_hash=double)
    elif auth_response.plugin == CLIENT_ED25519:
        for stored in _stored(accounts, ED25519):
            key = _decoded(stored)
            if is_signed(key, auth_response.salt[:_CHALLENGE_BYTES], auth_response.data):
                return Authenticated(None, reopens=False, password_hash=key)
    elif auth_response.plugin == PARSEC:
        for stored in _stored(accounts, PARSEC):
            salted, key = _parsec_key(stored)
            own, signature = auth_response.data[:_CHALLENGE_BYTES], auth_response.data[_CHALLENGE_BYTES:]
            if is_signed(key, auth_response.salt[:_CHALLENGE_BYTES] + own, signature):
                return Authenticated(None, reopens=False, password_hash=salted + key)
    return None


def _stored(accounts: Sequence[Account], plugin: str) -> Iterable[str]:
    return (method.stored for account in accounts for method in account.methods if method.plugin == plugin)


def _decoded(text: str) -> bytes:
    """Decode the unpadded base64 of an authentication string, or return b"" if it is invalid."""
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
    except ValueError:
        return b""


def _parsec_key(stored: str) -> tuple[bytes, bytes]:
    """Return a parsec account's key derivation parameters in wire format, and its public key.

    Args:
        stored: `P` and a digit for the rounds, the salt, and the public key, separated by colons.
    """
    kind, _, rest = stored.partition(":")
    salt, _, key = rest.partition(":")
    if len(kind) != len("P0") or kind[0] != "P" or not kind[1].isdecimal():
        return b"", b""
    return b"P" + bytes((int(kind[1]),)) + _decoded(salt), _decoded(key)


def is_signed(key: bytes, challenge: bytes, signature: bytes) -> bool:
    """Return whether a challenge is signed with an account's private key.

    Args:
        key: the account's 32-byte public key.
        challenge: the bytes that the client had to sign.
        signature: the 64-byte Ed25519 signature.
    """
    if len(key) != _KEY_BYTES:
        return False
    try:
        Ed25519PublicKey.from_public_bytes(key).verify(signature, challenge)
    except InvalidSignature, ValueError:
        return False
    return True
