"""Bearer tokens are derived from the cluster's secret, or read from the operator's file.

Tokens belong to the cluster, not to a node: an application that a load balancer or a failover sends to
another node must be known there too. Every node has the cluster's secret, so each derives the same four
tokens, and nothing has to be copied or replicated. The node writes them to `api-tokens` in its data directory
for people to read. Derived tokens change only with the secret. To rotate tokens, or to give each application
its own, the operator names a file in `tokens_file`.
"""

import hashlib
import hmac
import re
import stat
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from wolfscale.api.errors import TokenFileError
from wolfscale.api.serving.scopes import Scope
from wolfscale.common import logs
from wolfscale.host.durability import replace_file
from wolfscale.host.security.keys import derived_key
from wolfscale.host.security.watched_files import WatchedFiles
from wolfscale.host.text_files import OtherEncoding, read_typed

log = logs.logger("wolfscale.api.tokens")

FILE_NAME: Final = "api-tokens"
MINIMUM_CHARACTERS: Final = 16
_MADE_BYTES: Final = 20
_GRANTED: Final = (Scope.MONITOR, Scope.READ, Scope.WRITE, Scope.ADMIN)
_WORDS: Final = {scope.word: scope for scope in _GRANTED}
_TOKEN = re.compile(r"[A-Za-z0-9._~+/-]+=*")  # RFC 6750, 2.1
_NAME = re.compile(r"[A-Za-z0-9._@-]{1,15}")
"""A name is shorter than any token, so that a token in the wrong column never appears in a log."""
_OPEN_TO_OTHERS: Final = stat.S_IRWXG | stat.S_IRWXO

_HEADING: Final = """\
# The tokens for this cluster's HTTP side, the same on every node: made from the cluster's secret at each
# start, so that a change here is lost. For tokens of your own write a file like this one and name it in
# tokens_file in [api]. Each line is a right (monitor, read, write or admin) and a token.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Token:
    """A token pairs a secret bearer value with the scope that it grants, and may have a name."""

    scope: Scope
    value: str = field(repr=False)
    name: str = ""


class TokenList:
    """A token list is a fixed set of tokens that is searched in constant time."""

    def __init__(self, tokens: Iterable[Token]) -> None:
        # Digests all have the same length, and a digest that leaks through timing reveals no token.
        self._known = [(_digest(token.value), token) for token in sorted(tokens, key=lambda each: each.scope)]

    async def refresh(self) -> None:
        """Do nothing, because these tokens never change."""

    def scope_of(self, token: str) -> Scope | None:
        """Return the greatest scope that a token grants, or None if the token is unknown."""
        found = self._find(token)
        return None if found is None else found.scope

    def name_of(self, token: str) -> str | None:
        """Return a token's name, or else its scope and the start of its SHA-256; None if it is unknown."""
        found = self._find(token)
        return None if found is None else found.name or f"{found.scope.word}-{_digest(token)[:4].hex()}"

    def _find(self, value: str) -> Token | None:
        digest, found = _digest(value), None
        for known, token in self._known:
            if hmac.compare_digest(known, digest):
                found = token
        return found


class TokenFile:
    """A token file holds the operator's tokens, and is reread after each change so that they can be rotated.

    If the file becomes unusable, the previous tokens stay in force and a warning is logged.
    """

    def __init__(self, path: Path) -> None:
        """Read the tokens from the file.

        Raises:
            TokenFileError: the file cannot be used.
        """
        self._path = path
        self._file = WatchedFiles((path,), lambda _: TokenList(self._read()))

    async def refresh(self) -> None:
        """Reread the file if it has changed."""
        try:
            if await self._file.refresh():
                log.info("reloaded the API tokens", path=self._path)
        except TokenFileError as error:
            log.warning(
                "the tokens file cannot be loaded, so the previous API tokens stay in use: correct the file",
                reason=str(error),
            )

    def scope_of(self, token: str) -> Scope | None:
        """Return a token's scope, or None if it is unknown."""
        return self._file.content.scope_of(token)

    def name_of(self, token: str) -> str | None:
        """Return a token's name, or None if it is unknown."""
        return self._file.content.name_of(token)

    def _read(self) -> Sequence[Token]:
        tokens = read_tokens(self._path)
        logs.hide(*(token.value for token in tokens))
        return tokens


def made_tokens(secret: bytes) -> tuple[Token, ...]:
    """Derive the cluster's tokens from its secret, one for each scope."""
    return tuple(
        Token(
            scope=scope,
            value=f"ws_{scope.word}_"
            + derived_key(secret, f"wolfscale api token {scope.word}")[:_MADE_BYTES].hex(),
        )
        for scope in _GRANTED
    )


def write_tokens(path: Path, tokens: Iterable[Token]) -> bool:
    """Write the tokens atomically to a file of mode 0600; return False if it was already up to date.

    Raises:
        OSError: the file cannot be written.
    """
    text = _HEADING + "".join(
        f"{each.scope.word} {each.value} {each.name}".rstrip() + "\n" for each in tokens
    )
    try:
        if path.read_text(encoding="utf-8") == text and not path.stat().st_mode & _OPEN_TO_OTHERS:
            return False
    except FileNotFoundError, UnicodeDecodeError:
        pass
    replace_file(path, text.encode(), mode=0o600)
    return True


def read_tokens(path: Path) -> tuple[Token, ...]:
    """Read a token file, whose lines hold a right, a token and perhaps a name; `#` begins a comment.

    Raises:
        TokenFileError: the file cannot be read, has an invalid line, or holds no token.
    """
    try:
        text = read_typed(path)
    except OSError as error:
        raise TokenFileError(path, None, f"cannot be read: {error.strerror}") from error
    except OtherEncoding as error:
        raise TokenFileError(path, error.line, error.reason) from error
    tokens = []
    for number, line in enumerate(text.splitlines(), start=1):
        words = line.partition("#")[0].split()
        if words:
            tokens.append(_parsed(path, number, words))
    if not tokens:
        raise TokenFileError(path, None, "holds no token")
    if path.stat().st_mode & stat.S_IROTH:
        log.warning("every user of this machine can read the tokens: chmod it to 0600", path=path)
    return tuple(tokens)


def _parsed(path: Path, number: int, words: Sequence[str]) -> Token:
    if len(words) not in {2, 3} or words[0] not in _WORDS:
        raise TokenFileError(
            path, number, "must be monitor, read, write or admin, then a token, and perhaps a name"
        )
    scope, value, name = (*words, "")[:3]
    if len(value) < MINIMUM_CHARACTERS:
        raise TokenFileError(path, number, f"the token has fewer than {MINIMUM_CHARACTERS} characters")
    if not _TOKEN.fullmatch(value):
        raise TokenFileError(path, number, "the token has characters other than letters, digits and ._~+/-")
    if name and not _NAME.fullmatch(name):
        raise TokenFileError(path, number, "the name must be at most 15 letters, digits and ._@-")
    return Token(scope=_WORDS[scope], value=value, name=name)


def _digest(token: str) -> bytes:
    return hashlib.sha256(token.encode(errors="surrogateescape")).digest()
