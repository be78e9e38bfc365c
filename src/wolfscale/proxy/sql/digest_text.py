"""A digest text shows a statement without its literals and comments, as the statistics list it (pure)."""

import hashlib
import re
from collections.abc import Iterable, Iterator

import msgspec

from wolfscale.mysql.lexer import VALUE_KINDS, Token, Tokens

MAX_TEXT_BYTES = 1000
"""A longer text loses its middle, where an ORM lists its columns."""
_CUT_CHARACTER_BYTES = 2
"""A shortened text may be this much below the limit, since each cut may fall into a character."""

_DIALECT_WORDS = frozenset({"SQL_MODE", "NAMES", "CHARSET", "CHARACTER", "CHARACTER_SET_CLIENT"})
"""After a statement with one of these words, the server may find other strings than the lexer does."""
_VALUE = r"(?:\?|NULL|TRUE|FALSE|DEFAULT)"
_ROW = rf"\( ?{_VALUE}(?: ?, ?{_VALUE})* ?\)"
_FOLDS = tuple(
    (clues, re.compile(pattern, re.IGNORECASE), replacement)
    for clues, pattern, replacement in (
        (
            ("X?", "B?", "N?", "_BINARY", "_UTF8", "_LATIN1"),
            r"\b(?:[XBN]|_binary ?|_utf8\w{0,3} ?|_latin1 ?)\?",
            "?",
        ),
        (("-?", "+?", ".?"), r"([(,=<>] ?)[-+.]\?", r"\1?"),
        (("IN(", "IN (", "VALUE"), rf"\b((?:IN|VALUES?) ?\(?){_ROW}(?: ?, ?{_ROW})*", r"\1(...)"),
        (("?,", "? ,"), r"\?(?: ?, ?\?){2,}", "?, ..."),
        (("SAVEPOINT",), r"^((?:RELEASE |ROLLBACK TO )?SAVEPOINT) (?:`[^`]*`|\w+)$", r"\1 ?"),
    )
)
"""These substitutions remove what varies with the data: prefixes, signs, list lengths and savepoint names.

Each match contains one of the pattern's clues, which are found several times as fast.
"""


class DigestText(msgspec.Struct, frozen=True, gc=False):
    """A digest text names all statements that differ only in literals, comments and amounts of whitespace.

    Attributes:
        id: a hash of the whole text.
        text: the text, shortened to about `MAX_TEXT_BYTES`.
    """

    id: str
    text: str

    @classmethod
    def of(cls, text: str) -> DigestText:
        """Hash and shorten a text that has no literals."""
        whole, half = text.encode(), MAX_TEXT_BYTES // 2
        shown = whole if len(whole) <= MAX_TEXT_BYTES else whole[:half] + b" ... " + whole[-half:]
        return cls(hashlib.blake2b(whole, digest_size=8).hexdigest(), shown.decode(errors="ignore"))

    def beginning(self) -> tuple[str, bool]:
        """Return the text up to the first place where it leaves SQL out, and whether that is all of it."""
        whole = self.text.encode()
        if len(whole) > MAX_TEXT_BYTES - _CUT_CHARACTER_BYTES:
            return whole[: MAX_TEXT_BYTES // 2].decode(errors="ignore"), False
        # A name that is not UTF-8 has escapes.
        return self.text, not (self.text.endswith(" ...") or "\\x" in self.text)


INVALID = DigestText.of("(statements with a syntax error)")
"""No text is kept of invalid SQL, in which a stray quote makes a literal look like words."""


def digest_text(lexed: Tokens, *, is_whole: bool = True, is_decoded: bool = False) -> DigestText:
    """Return the digest text of tokenized SQL.

    Args:
        lexed: the SQL's tokens.
        is_whole: false if they are only its beginning.
        is_decoded: the SQL was decoded from the client's character set, and not byte by byte.
    """
    if is_whole and not lexed.complete:
        return INVALID
    return spaced_digest_text(
        "".join(_pieces(lexed.tokens, lexed.text)), is_whole=is_whole, is_decoded=is_decoded
    )


def spaced_digest_text(text: str, *, is_whole: bool = True, is_decoded: bool = False) -> DigestText:
    """Return the digest text of SQL that has `?` for each literal and one space for each gap."""
    text = text.strip("; ")
    upper = text.upper()
    for clues, pattern, replacement in _FOLDS:
        if any(map(upper.__contains__, clues)):
            text = pattern.sub(replacement, text)
            upper = text.upper()
    if not is_decoded:
        text = text.encode("latin-1").decode(errors="backslashreplace")
    return DigestText.of(text if is_whole else f"{text} ...")


def _pieces(tokens: Iterable[Token], sql: str) -> Iterator[str]:
    """Yield the tokens with `?` for each literal, and one space wherever the SQL has a gap."""
    end, may_change_dialect = 0, False
    for token in tokens:
        if may_change_dialect and sql[end - 1] == ";":
            yield " ..."
            return
        if token.start > end:
            yield " "
        # The lexer takes the end of 1.5AND for a word.
        is_value = token.kind in VALUE_KINDS or sql[token.start] in "0123456789"
        yield "?" if is_value else sql[token.start : token.end]
        may_change_dialect |= token.name in _DIALECT_WORDS
        end = token.end
