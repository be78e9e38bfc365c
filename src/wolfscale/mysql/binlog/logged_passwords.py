"""A hash replaces each password in a logged CREATE USER, ALTER USER or GRANT (pure).

MariaDB logs these as they were written, and SET PASSWORD with the hash. A replica accepts a hash even under
`strict_password_validation` (sql/sql_acl.cc, validate_password). Only plugins without a salt have a hash that
is known to be the primary's.
"""

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from enum import Enum, auto
from hashlib import sha1

from wolfscale.mysql.auth import double_sha1, stored_hash
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.header import CHECKSUM_BYTES, HEADER_BYTES, with_body
from wolfscale.mysql.binlog.query import parse_query
from wolfscale.mysql.binlog.repetition import head_of
from wolfscale.mysql.binlog.status_variables import Variable
from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.mysql.ed25519 import ed25519_hash
from wolfscale.mysql.errors import RemoteProtocolError
from wolfscale.mysql.lexer import Token, TokenKind, codec_of, tokenize

_mentions_credentials = re.compile(rb"IDENTIFIED", re.IGNORECASE).search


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
    try:
        query = parse_query(event[:end])
    except RemoteProtocolError as error:
        raise BinlogError(f"a Query event of {len(event)} bytes is shorter than the lengths in it") from error
    if not {Variable.SQL_MODE, Variable.CHARACTER_SETS}.issubset(query.variables or ()):
        return event
    sql, codec = query.sql, codec_of(query.codec.replace("shift-jis", "sjis"))
    text = sql.decode(codec, "replace")
    # Some characters of cp932 and big5 have two encodings, which have different hashes.
    if text.encode(codec, "replace") != sql or (head := head_of(text)).object != "USER":
        return event
    tokens = tokenize(text, query.mode).tokens
    if hashing is Hashing.IF_ALL_ACCEPTED:
        # ALTER USER IF EXISTS makes a note of any error, and is logged if it has changed another account.
        may_hide = head.verb == "ALTER" and head.condition_end and any(each.word == "," for each in tokens)
        if may_hide or query.errno:
            return event
    pieces, at = list[str](), 0
    for start, stop, replacement in _replacements(tokens, codec):
        pieces += (text[at:start], replacement)
        at = stop
    hashed = "".join((*pieces, text[at:])).encode(codec)
    return with_body(event, event[HEADER_BYTES : end - len(sql)] + hashed.ljust(len(sql)))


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
