"""A hash replaces each password in a logged CREATE USER, ALTER USER or GRANT (pure).

MariaDB logs these as they were written, and SET PASSWORD with the hash. A replica accepts a hash even under
`strict_password_validation` (sql/sql_acl.cc, validate_password). Only plugins without a salt have a hash that
is known to be the primary's.
"""

import re
import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from enum import Enum, auto
from hashlib import sha1

from wolfscale.mysql.auth import double_sha1, stored_hash
from wolfscale.mysql.binlog.events import QUERY_HEADER, query_text, query_variables
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, with_body
from wolfscale.mysql.binlog.repetition import head_of
from wolfscale.mysql.binlog.status_variables import Variable
from wolfscale.mysql.character_sets import codec_of_collation
from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.mysql.ed25519 import ed25519_hash
from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, codec_of, tokenize

_mentions_credentials = re.compile(rb"IDENTIFIED", re.IGNORECASE).search
_ANSI_QUOTES, _NO_BACKSLASH_ESCAPES = 1 << 2, 1 << 20
"""These are bits of sql_mode (sql/sql_class.h)."""
_NO_PAD_COLLATIONS = 1024
"""The id of a NO PAD collation is this much above that of the collation which pads."""


def _native_hash(password: bytes) -> str:
    return stored_hash(double_sha1(sha1(password).digest()))


_HASHES: dict[str, Callable[[bytes], str]] = {NATIVE_PASSWORD: _native_hash, "ed25519": ed25519_hash}


class Hashing(Enum):
    """A server's settings decide in which statements a hash has the same effect as its password."""

    ALWAYS = auto()
    IF_ALL_ACCEPTED = auto()
    """A statement goes on after a plugin has refused one account's password, but a hash would pass."""
    NEVER = auto()

    @classmethod
    def of(cls, validation_plugins: Collection[str], *, old_passwords: bool) -> Hashing:
        """Return the rule for a server with these password validation plugins."""
        # That plugin keeps a history on each server, to which it can add only a password.
        if old_passwords or "password_reuse_check" in validation_plugins:
            return cls.NEVER
        return cls.IF_ALL_ACCEPTED if validation_plugins else cls.ALWAYS


def with_hashes(event: bytes, hashing: Hashing) -> bytes:
    """Return a Query event with hashes for its passwords, which may make it longer, but never shorter.

    Raises:
        BinlogError: the lengths in the event do not fit its size.
    """
    if hashing is Hashing.NEVER or not _mentions_credentials(event):
        return event
    end = len(event) - CHECKSUM_BYTES
    sql, variables = query_text(event, end), query_variables(event) or {}
    if Variable.SQL_MODE not in variables or Variable.CHARACTER_SETS not in variables:
        return event
    codec = _codec(int.from_bytes(variables[Variable.CHARACTER_SETS][:2], "little"))
    text = sql.decode(codec, "replace")
    # Some characters of cp932 and big5 have two encodings, which have different hashes.
    if text.encode(codec, "replace") != sql or (head := head_of(text)).object != "USER":
        return event
    bits = int.from_bytes(variables[Variable.SQL_MODE], "little")
    # MariaDB logs an executable comment that it has skipped as a plain one.
    mode = LexerMode(not bits & _NO_BACKSLASH_ESCAPES, bool(bits & _ANSI_QUOTES), sys.maxsize)
    tokens = tokenize(text, mode).tokens
    if hashing is Hashing.IF_ALL_ACCEPTED:
        # ALTER USER IF EXISTS makes a note of any error, and is logged if it has changed another account.
        may_hide = head.verb == "ALTER" and head.condition_end and any(each.word == "," for each in tokens)
        if may_hide or QUERY_HEADER.unpack_from(event, HEADER_BYTES)[3]:
            return event
    pieces, at = list[str](), 0
    for start, stop, replacement in _replacements(tokens, codec):
        pieces += (text[at:start], replacement)
        at = stop
    hashed = "".join((*pieces, text[at:])).encode(codec)
    return with_body(event, event[HEADER_BYTES : end - len(sql)] + hashed.ljust(len(sql)))


def _codec(collation: int) -> str:
    """Return the codec that decodes a client's SQL for the lexer."""
    pads = collation - _NO_PAD_COLLATIONS if collation // _NO_PAD_COLLATIONS == 1 else collation
    return codec_of(codec_of_collation(pads).replace("shift-jis", "sjis"))


def _replacements(tokens: Sequence[Token], codec: str) -> Iterator[tuple[int, int, str]]:
    """Yield in order the start, the end and the new text of each token that a hash changes.

    What lies between the tokens stays, since an executable comment may begin or end there.
    """
    for place, token in enumerate(tokens):
        if token.kind is not TokenKind.STRING or not token.value:
            continue
        before, password = tokens[max(0, place - 4) : place], token.value.encode(codec)
        match [each.word for each in before]:
            case [*_, "IDENTIFIED", "BY"]:
                yield token.start, token.end, f" PASSWORD '{_native_hash(password)}'"
            case [_, "USING" | "AS", "PASSWORD", "("] if hashed := _HASHES.get(before[0].value.lower()):
                yield from ((each.start, each.end, "") for each in before[2:])
                yield token.start, token.end, f"'{hashed(password)}'"
                yield from ((each.start, each.end, "") for each in tokens[place + 1 : place + 2])
