"""An import derives its account's password, and the key that hides the source's, from the cluster secret."""

import os

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from wolfscale.host.security.keys import derived_key
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.source import Source
from wolfscale.replication.mariadb.server.process import Account

USER = "wolfscale_import"
"""The import writes with this account at localhost, which exists only while the import does."""

_NONCE_BYTES = 12


def import_secret(secret: bytes, previous: bytes | None) -> bytes:
    """Return the secret of an import. It must be one for all members and commands, and for the whole import.

    Status keeps the operator from removing the previous secret while there is an import.
    """
    return previous or secret


def import_account(secret: bytes) -> Account:
    """Return the account with which an import writes."""
    return Account(user=USER, password=derived_key(secret, "import account").hex())


def sealed(source: Source, secret: bytes) -> bytes:
    """Encrypt the source's settings for a table that administrators can read."""
    return encrypted(msgspec.json.encode(source), secret)


def unsealed(data: bytes, secret: bytes) -> Source:
    """Decrypt the source's settings.

    Raises:
        ImportFailed: they were encrypted under another secret.
    """
    if (text := decrypted(data, secret)) is None:
        raise ImportFailed(
            "the import began under another secret of the cluster: run `wolfscale import cancel`"
        )
    return msgspec.json.decode(text, type=Source)


def encrypted(text: bytes, secret: bytes) -> bytes:
    """Encrypt part of a record under the cluster's secret."""
    nonce = os.urandom(_NONCE_BYTES)
    return nonce + _cipher(secret).encrypt(nonce, text, None)


def decrypted(data: bytes, secret: bytes) -> bytes | None:
    """Decrypt part of a record, or return None if it was encrypted under another secret."""
    try:
        return _cipher(secret).decrypt(data[:_NONCE_BYTES], data[_NONCE_BYTES:], None)
    except InvalidTag:
        return None


def _cipher(secret: bytes) -> AESGCM:
    return AESGCM(derived_key(secret, "import source"))
