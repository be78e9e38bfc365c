"""The lexer tokenizes SQL as MariaDB does, including comments, executable comments and quotes.

The classifier is safe only if it reads a statement as the server will. The lexer therefore follows
sql/sql_lex.cc of MariaDB 10.11: an executable comment is code depending on its version, a regular comment
does not nest, `--` opens a comment only before whitespace or the end, and NO_BACKSLASH_ESCAPES changes how
strings end. SQL arrives as bytes and is read as Latin-1, so every byte is one character; all syntax is ASCII.
Character sets whose second bytes may be ASCII (gbk, big5, sjis, cp932) are decoded first, see `decode_sql`.
"""

import codecs
import functools
import itertools
import re
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto

import msgspec

from wolfscale.mysql.mariadb_versions import REVERSED_COMMENTS, parse_version
from wolfscale.mysql.names import ascii_upper
from wolfscale.mysql.packed_tokens import Packer


class TokenKind(Enum):
    """The lexer distinguishes these kinds of tokens."""

    WORD = auto()
    """The token is a keyword or an unquoted identifier."""
    QUOTED = auto()
    """The token is a quoted identifier."""
    STRING = auto()
    """The token is a string in single quotes, or in double quotes unless ANSI_QUOTES is set."""
    NUMBER = auto()
    PARAMETER = auto()
    """The token is a `?` placeholder of a prepared statement."""
    SYMBOL = auto()
    """The token is an operator or punctuation; `@`, `@@` and `:=` are one token each."""


VALUE_KINDS = (TokenKind.STRING, TokenKind.NUMBER, TokenKind.PARAMETER)
"""Tokens of these kinds stand for values, and a digest does not tell them apart."""
# Looking a member up in its enum costs as much as making a token.
_WORD, _QUOTED, _STRING, _SYMBOL = TokenKind.WORD, TokenKind.QUOTED, TokenKind.STRING, TokenKind.SYMBOL


class Token(msgspec.Struct, frozen=True, gc=False):
    """A token is one word, literal or symbol of a statement.

    Attributes:
        kind: the kind of token.
        word: a word or symbol with its ASCII letters in upper case; "" for other tokens, so that nothing in
            quotes can be mistaken for a keyword.
        value: the token's characters, without quotes and with escapes resolved.
        start: the offset in the SQL at which the token starts.
        end: the offset at which the token ends.
    """

    kind: TokenKind
    word: str
    value: str
    start: int
    end: int

    @property
    def name(self) -> str:
        """Return the token in upper case if it is a word, a symbol or a quoted identifier, otherwise ""."""
        return ascii_upper(self.value) if self.kind is _QUOTED else self.word


@dataclass(frozen=True, slots=True)
class Tokens:
    """The lexer returns the tokens together with what it found out about the SQL as a whole.

    Attributes:
        text: the SQL that was tokenized, as `decode_sql` returns it.
        tokens: the tokens in order. Those of long SQL are packed, so slice them and do not copy them.
        executable_comment: whether the SQL contains an executable comment, even one that the server skips.
        complete: false if a quote or comment is not closed, so that the server reads the SQL differently or
            rejects it.
    """

    text: str
    tokens: Sequence[Token]
    executable_comment: bool
    complete: bool


_MULTIBYTE_CODECS = {"gbk": "gbk", "big5": "big5", "sjis": "shift_jis", "cp932": "cp932"}
_SJIS_PAIR = rb"[\x81-\x9f\xe0-\xfc][\x40-\x7e\x80-\xfc]"
_PAIRS = {
    "gbk": re.compile(rb"[\x81-\xfe][\x40-\x7e\x80-\xfe]"),
    "big5": re.compile(rb"[\xa1-\xf9][\x40-\x7e\xa1-\xfe]"),
    "shift_jis": re.compile(_SJIS_PAIR),
    "cp932": re.compile(_SJIS_PAIR),
}
"""MariaDB reads these two bytes as one character, whether or not the character set assigns one to them."""
REPLACE_CHARACTER = "wolfscale.replace_character"
"""Unlike `replace`, this error handler leaves no second byte behind to become a backslash or a backtick."""


def _replace_character(error: UnicodeError) -> tuple[str, int]:
    assert isinstance(error, UnicodeDecodeError)
    pair = _PAIRS[error.encoding].match(error.object, error.start)
    return "\ufffd", pair.end() if pair else error.start + 1


codecs.register_error(REPLACE_CHARACTER, _replace_character)


def codec_of(character_set: str) -> str:
    """Return the Python codec that decodes SQL in this character set for the lexer."""
    return _MULTIBYTE_CODECS.get(character_set, "latin-1")


def decode_sql(sql: bytes, character_set: str = "") -> str:
    """Decode SQL for the lexer: as Latin-1, unless a character's second byte may look like a quote."""
    return sql.decode(codec_of(character_set), REPLACE_CHARACTER)


def encode_sql(text: str, character_set: str = "") -> bytes:
    """Encode SQL that `decode_sql` has decoded back to bytes."""
    return text.encode(codec_of(character_set), "replace")


def is_multibyte_unsafe(character_set: str) -> bool:
    """Return whether SQL in this client character set cannot be tokenized byte by byte."""
    return character_set in _MULTIBYTE_CODECS


# This matches A-Z, a-z, 0-9, _, $ and all non-ASCII characters. A negated class compiles ten times as fast.
WORD_CHARACTER = r"[^\x00-#%-/:-@\[-^`{-\x7f]"
# A word may follow a number with a point or an exponent at once: `1.5FROM t`. After other digits it makes
# them part of a name: `2fa`, `0xZ`. The points of `1..10` belong to no number.
_NUMBER = (
    r"(?:[0-9]++\.(?!\.)[0-9]*+|(?<!\.)\.[0-9]++)(?:[eE][+-]?[0-9]++)?|[0-9]++[eE][+-]?[0-9]++"
    rf"|(?:0x[0-9A-Fa-f]++|0b[01]++|[0-9]++)(?!{WORD_CHARACTER})"
)
_match_word = re.compile(rf"{WORD_CHARACTER}++").match
# Double quotes enclose a string, or under ANSI_QUOTES an identifier, in which a backslash escapes nothing.
_TOKEN = {
    (backslash, ansi): re.compile(
        r"""(?P<space>[\x00-\x20]+)
        |(?P<comment>\#[^\n]*|--(?=[\x00-\x20\x7f]|\Z)[^\n]*)
        |(?P<executable>/\*M?!)
        |(?P<block>/\*)
        |(?P<quoted>`(?:[^`]++|``)*+`)
        |(?P<string>'"""
        + (r"(?:[^'\\]++|\\.|'')*+" if backslash else r"(?:[^']++|'')*+")
        + r"""'|\""""
        + (r'(?:[^"\\]++|\\.|"")*+' if backslash and not ansi else r'(?:[^"]++|"")*+')
        + r"""\")
        |(?P<number>"""
        + _NUMBER
        + r""")
        |(?P<word>"""
        + WORD_CHARACTER
        + r"""+)
        |(?P<parameter>\?)
        |(?P<symbol>:=|@@|\\N|[^'"`])""",
        re.VERBOSE | re.DOTALL,
    )
    for backslash in (True, False)
    for ansi in (True, False)
}
MAX_SHARED_CHARACTERS = 1 << 16
"""The tokens of longer SQL are not cached, since they would keep it in memory."""
MAX_UNPACKED_TOKENS = 1 << 13
"""More tokens than these, which take a megabyte, are packed."""
_VERSION = re.compile(r"[0-9]{5,6}")
_KINDS = {
    "quoted": TokenKind.QUOTED,
    "string": TokenKind.STRING,
    "number": TokenKind.NUMBER,
    "word": TokenKind.WORD,
    "parameter": TokenKind.PARAMETER,
    "symbol": TokenKind.SYMBOL,
}


_OLDEST_VERSION = 101100


class LexerMode(msgspec.Struct, frozen=True):
    """The lexer mode holds the sql_mode flags and the server version that affect how SQL is tokenized.

    Attributes:
        backslash_escapes: false under NO_BACKSLASH_ESCAPES.
        ansi_quotes: whether double quotes enclose identifiers.
        server_version: the version of the server that parses the SQL, as a number (10.11.2 is 101102).
        oracle: whether sql_mode has ORACLE, in which compound statements are written differently.
    """

    backslash_escapes: bool = True
    ansi_quotes: bool = False
    server_version: int = _OLDEST_VERSION
    oracle: bool = False

    @classmethod
    def of(cls, sql_mode: str, server_version: int = _OLDEST_VERSION) -> LexerMode:
        """Return the mode for a value of sql_mode as a server shows it, with its combinations spelled out."""
        flags = sql_mode.upper().split(",")
        escapes = "NO_BACKSLASH_ESCAPES" not in flags
        return cls(escapes, "ANSI_QUOTES" in flags, server_version, "ORACLE" in flags)

    def with_other_escapes(self) -> LexerMode:
        """Return this mode with NO_BACKSLASH_ESCAPES toggled."""
        return msgspec.structs.replace(self, backslash_escapes=not self.backslash_escapes)

    def escapes_between(self, quote: str) -> bool:
        """Return whether a backslash is an escape between these quotes; in an identifier it never is."""
        return self.backslash_escapes and (quote == "'" or (quote == '"' and not self.ansi_quotes))


def version_number(server_version: str) -> int:
    """Convert a version like "5.5.5-10.11.19-MariaDB-log" to the number of executable comments (101119)."""
    version = parse_version(server_version)
    if version is None:
        return 101100
    major, minor, patch = version
    return major * 10000 + minor * 100 + patch


def tokenize(text: str, mode: LexerMode) -> Tokens:
    """Return the tokens of a statement.

    The rewrites, the classifier and the session's bookkeeping all tokenize the same statement in a row, so
    they share one scan. SQL that a rewrite has changed is scanned again, because it must be classified as the
    server will read it.

    Args:
        text: the SQL, as `decode_sql` returns it.
        mode: the session's lexer mode.
    """
    return _shared_scan(text, mode) if len(text) <= MAX_SHARED_CHARACTERS else _scan(text, mode)


def _scan(text: str, mode: LexerMode) -> Tokens:
    match = _TOKEN[mode.backslash_escapes, mode.ansi_quotes].match
    tokens: list[Token] = []
    packer: Packer[Token] | None = None
    position, end = 0, len(text)
    executable = inside_executable = False
    complete = True
    while position < end:
        if text[position] == " " and text[position - 1] != " ":
            position += 1  # a single space is not worth a match
            continue
        if inside_executable and text.startswith("*/", position):
            inside_executable = False
            position += 2
            continue
        found = match(text, position)
        if found is None:
            complete = False
            break
        group = found.lastgroup
        start, position = position, found.end()
        if group == "number" and (name := _name_instead(text, start, tokens)):
            if name.start() > start:
                tokens.append(_token(_SYMBOL, ".", start, start + 1, mode))
            position = name.end()
            tokens.append(_token(_WORD, name[0], name.start(), position, mode))
        elif group in _KINDS:
            tokens.append(_token(_KINDS[group], found[0], start, position, mode))
            if len(tokens) > MAX_UNPACKED_TOKENS:
                packer = _packed(tokens[:-1], packer or _packer(text, mode))
                del tokens[:-1]
        elif group == "block":
            position = text.find("*/", position)
            if position < 0:
                complete = False
                break
            position += 2
        elif group == "executable":
            executable = True
            backwards = mode.server_version >= REVERSED_COMMENTS and text.startswith("!", position)
            position += backwards
            version = _VERSION.match(text, position)
            if version is None:
                inside_executable = True
            elif backwards != _is_run(
                int(version.group()), mode.server_version, maria=backwards or text[start + 2] == "M"
            ):
                inside_executable = True
                position = version.end()
            else:
                position = _skip_comment(text, position)
                if position < 0:
                    complete = False
                    break
    return Tokens(
        text=text,
        tokens=_packed(tokens, packer).tokens() if packer else tuple(tokens),
        executable_comment=executable,
        complete=complete and not inside_executable,
    )


# The second cache entry holds the statement that a PREPARE quotes, or the statement before a rewrite.
_shared_scan = functools.lru_cache(maxsize=2)(_scan)


_BY_NUMBER = tuple(TokenKind)
_shared_upper = functools.lru_cache(maxsize=1024)(ascii_upper)
"""A reader's list of words then has one string for each keyword or symbol, and not one for each token."""


def _packer(text: str, mode: LexerMode) -> Packer[Token]:
    def make(number: int, start: int, end: int) -> Token:
        kind, raw = _BY_NUMBER[number], text[start:end]
        if kind is _WORD or kind is _SYMBOL:
            return Token(kind, _shared_upper(raw), raw, start, end)
        return _token(_STRING if raw[0] == '"' else kind, raw, start, end, mode)

    return Packer(make)


def _packed(tokens: Sequence[Token], packer: Packer[Token]) -> Packer[Token]:
    for token in tokens:
        packer.add(_BY_NUMBER.index(token.kind), token.start, token.end, token)
    return packer


def _name_instead(text: str, start: int, before: Sequence[Token]) -> re.Match[str] | None:
    """Return the name that only looks like a number, as in `t.1e5`, `logs.2024`, `@1` or `ann@10.0.0.1`."""
    if not before or before[-1].end != start:
        return None
    if text[start] == ".":
        return _match_word(text, start + 1) if before[-1].kind is _WORD else None
    return _match_word(text, start) if before[-1].word in ("@", "@@") else None


def _is_run(version: int, server_version: int, *, maria: bool) -> bool:
    # MariaDB reads 50700 to 99999 as MySQL 5.7 and 8, whose syntax it does not know (sql_lex.cc).
    return version <= server_version and (maria or not 50700 <= version <= 99999)


def _skip_comment(text: str, position: int) -> int:
    """Return the end of a skipped executable comment, or -1 if it is open; comments may nest one level."""
    while True:
        close = text.find("*/", position)
        inner = text.find("/*", position)
        if close < 0:
            return -1
        if inner < 0 or close < inner:
            return close + 2
        inner_close = text.find("*/", inner + 2)
        if inner_close < 0:
            return -1
        position = inner_close + 2


def _token(kind: TokenKind, raw: str, start: int, end: int, mode: LexerMode) -> Token:
    if kind is _WORD or kind is _SYMBOL:
        return Token(kind, raw.upper() if raw.isascii() else ascii_upper(raw), raw, start, end)
    value = raw
    if kind is _QUOTED:
        value = raw[1:-1].replace("``", "`")
    elif kind is _STRING:
        if raw[0] == '"' and mode.ansi_quotes:
            return Token(TokenKind.QUOTED, "", raw[1:-1].replace('""', '"'), start, end)
        value = string_value(raw, backslash_escapes=mode.backslash_escapes)
    return Token(kind, "", value, start, end)


_ESCAPES = {"0": "\0", "b": "\b", "n": "\n", "r": "\r", "t": "\t", "Z": "\x1a", "%": "\\%", "_": "\\_"}


def string_value(raw: str, *, backslash_escapes: bool = True) -> str:
    """Return the value of a quoted string, with the quotes removed and the escapes resolved."""
    quote, body = raw[0], raw[1:-1]
    if backslash_escapes and "\\" in body:
        parts = re.split(r"(\\.)", body, flags=re.DOTALL)
        return "".join(
            _ESCAPES.get(part[1], part[1]) if part.startswith("\\") else part.replace(quote * 2, quote)
            for part in parts
        )
    return body.replace(quote * 2, quote)


def starts_with(tokens: Sequence[Token], words: Sequence[str]) -> bool:
    """Return whether the tokens start with these unquoted words."""
    if len(tokens) < len(words):
        return False
    for place, word in enumerate(words):
        if tokens[place].word != word or tokens[place].kind is not TokenKind.WORD:
            return False
    return True


def words_of(tokens: Sequence[Token]) -> set[str]:
    """Return the unquoted words among the tokens, in upper case."""
    return {token.word for token in tokens if token.kind is TokenKind.WORD}


def sql_of(text: str, tokens: Sequence[Token]) -> str:
    """Return tokens as they were written, but without comments, which a part might cut in two."""
    pieces = [text[token.start : token.end] for token in tokens[:1]]
    for before, token in itertools.pairwise(tokens):
        pieces.append(" " * (before.end != token.start) + text[token.start : token.end])
    return "".join(pieces)


def quoted(value: str, mode: LexerMode) -> str:
    """Return the string literal that has this value in a lexer mode."""
    escaped = value.replace("\\", "\\\\") if mode.backslash_escapes else value
    return "'" + escaped.replace("'", "''") + "'"
