"""A digest text shows a statement without its literals and comments, as the statistics list it (pure)."""

import functools
import hashlib
import re
from collections.abc import Iterable, Iterator

import msgspec

from wolfscale.mysql.character_sets import decode_names
from wolfscale.mysql.lexer import VALUE_KINDS, LexerMode, Token, Tokens, tokenize

MAX_TEXT_BYTES = 1000
"""A longer text loses its middle, where an ORM lists its columns."""
_CUT_CHARACTER_BYTES = 2
"""A shortened text may be this much below the limit, since each cut may fall into a character."""
_MAX_UNDECODED_BYTES = 2 * MAX_TEXT_BYTES
_OF_DIGESTS = LexerMode(ansi_quotes=True)
"""A digest text has no strings, so what it has in double quotes is a name."""
_before_possible_comment = re.compile(rb"--(?=[\x80-\xff])").split
"""In some character sets such a byte is a space or a control character, and so begins a comment."""
_NO_BREAK_SPACE = re.compile(r'(`[^`]*+`|"[^"]*+")|\xa0')
"""Outside a quoted name, this character is a space to MariaDB, and a number may follow it."""
_CUT_NUMBER = re.compile(r"(?<![\w$])[0-9]++[eE][+-]?\Z")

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
        ((".?",), r"(?<!\.)\.\?", "?"),
        (("-?", "+?"), r"([(,=<>] ?)[-+]\?", r"\1?"),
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

    It is also the key by which `execution.programs` remembers what a statement runs. So it must keep every
    name, or else not be `is_whole`.

    Attributes:
        id: a hash of the whole text.
        text: the text, shortened to about `MAX_TEXT_BYTES`.
        is_whole: whether the hash covers all of the SQL; if not, unlike statements may share it.
        undecoded: the beginning of the text as the client sent it, unless it is ASCII or was decoded. The
            sessions of all character sets share a cached text, so `text` reads these bytes as UTF-8.
    """

    id: str
    text: str
    is_whole: bool = True
    undecoded: bytes = b""

    @classmethod
    def of(cls, text: str, *, is_whole: bool = True, undecoded: bytes = b"") -> DigestText:
        """Hash and shorten a text that has no literals."""
        whole, half = text.encode(), MAX_TEXT_BYTES // 2
        shown = whole if len(whole) <= MAX_TEXT_BYTES else whole[:half] + b" ... " + whole[-half:]
        return cls(_hash(whole), shown.decode(errors="ignore"), is_whole, undecoded)

    def shown(self, character_set: bytes) -> DigestText:
        """Return the digest text to show for a session with this character_set_client."""
        if not self.undecoded or character_set.startswith(b"utf8"):
            return self
        return _decoded(self, character_set.decode("latin-1"))

    def beginning(self) -> tuple[str, bool]:
        """Return the text up to the first place where it leaves SQL out, and whether that is all of it."""
        whole = self.text.encode()
        if len(whole) > MAX_TEXT_BYTES - _CUT_CHARACTER_BYTES:
            return whole[: MAX_TEXT_BYTES // 2].decode(errors="ignore"), False
        # A name that is not UTF-8 has escapes.
        return self.text, not (self.text.endswith(" ...") or "\\x" in self.text)


def _hash(text: bytes) -> str:
    return hashlib.blake2b(text, digest_size=8).hexdigest()


INVALID = DigestText.of("(statements with a syntax error)", is_whole=False)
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
    pieces = list(_pieces(lexed.tokens, lexed.text))
    if pieces and pieces[-1] is None:
        is_whole = False
    text = "".join(filter(None, pieces))
    if not is_whole:
        text = _CUT_NUMBER.sub("?", text)
    return spaced_digest_text(text, is_whole=is_whole, is_decoded=is_decoded)


def spaced_digest_text(text: str, *, is_whole: bool = True, is_decoded: bool = False) -> DigestText:
    """Return the digest text of SQL that has `?` for each literal and one space for each gap."""
    text = text.strip("; ") if is_whole else text.lstrip("; ").rstrip(" ")
    upper = text.upper()
    for clues, pattern, replacement in _FOLDS:
        if any(map(upper.__contains__, clues)):
            text = pattern.sub(replacement, text)
            upper = text.upper()
    if not is_whole:
        text += " ..."
    if is_decoded or text.isascii():
        return DigestText.of(text, is_whole=is_whole)
    sent = text.encode("latin-1")
    return DigestText.of(
        sent.decode(errors="backslashreplace"), is_whole=is_whole, undecoded=sent[:_MAX_UNDECODED_BYTES]
    )


@functools.lru_cache(maxsize=1024)
def _decoded(digest: DigestText, character_set: str) -> DigestText:
    is_long = len(digest.undecoded) == _MAX_UNDECODED_BYTES
    sent = digest.undecoded.rsplit(b" ", 1)[0] if is_long or not digest.is_whole else digest.undecoded
    sent, *comment = _before_possible_comment(sent, 1)
    text = _NO_BREAK_SPACE.sub(lambda found: found[1] or " ", decode_names(sent, character_set))
    is_whole = digest.is_whole and not (is_long or comment)
    decoded = digest_text(tokenize(text, _OF_DIGESTS), is_whole=is_whole, is_decoded=True)
    # Long texts that begin alike keep their own rows.
    return msgspec.structs.replace(decoded, id=_hash(f"{digest.id}{text}".encode())) if is_long else decoded


def _pieces(tokens: Iterable[Token], sql: str) -> Iterator[str | None]:
    """Yield the tokens with `?` for each literal, and one space wherever the SQL has a gap.

    None ends them where the server may find other strings in the rest than the lexer does.
    """
    end, may_change_dialect, in_brackets = 0, False, False
    for token in tokens:
        is_value = token.kind in VALUE_KINDS
        # In sql_mode MSSQL brackets enclose a name, which may contain a quote.
        if (may_change_dialect and sql[end - 1] == ";") or (in_brackets and is_value):
            yield None
            return
        if token.start > end:
            yield " "
        yield "?" if is_value else sql[token.start : token.end]
        may_change_dialect |= token.name in _DIALECT_WORDS
        in_brackets = token.word == "[" or (in_brackets and token.word != "]")
        end = token.end
