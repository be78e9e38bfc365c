"""The proxy rewrites stored programs, GRANT and REVOKE so that MariaDB logs them correctly (pure).

MariaDB removes the delimiters of executable comments from a stored program without leaving a space:
`INSERT/*!INTO*/t` is stored and logged as `INSERTINTOt`. If a procedure ends with `END d.p` in sql_mode
ORACLE, MariaDB stores and logs `END d.`. No server can parse either, yet the client gets an OK.

A GRANT or REVOKE that fails for one of several accounts has still changed the others, and is not logged.
Those accounts would have different privileges on each server, so each account gets a statement of its own.

Both were observed on MariaDB 10.11.
"""

import itertools
import re
from collections.abc import Callable, Iterator, Sequence

from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, quoted, tokenize, words_of
from wolfscale.mysql.names import as_utf8, lower_case
from wolfscale.proxy.rules.system_grants import end_of_accounts
from wolfscale.proxy.sql.splitting import is_compound, split_statements

_PROGRAMS = frozenset({"EVENT", "FUNCTION", "PACKAGE", "PROCEDURE", "TRIGGER"})
_HEAD_TOKENS = 20
_MARKS = re.compile(r"(?:/\*M?!\d*|\*/)+")
_PROCEDURE = re.compile(rb"\bPROCEDURE\b", re.IGNORECASE)
_RIGHTS = re.compile(rb"\b(?:GRANT|REVOKE)\b", re.IGNORECASE)
_MAY_DEFINE = re.compile(rb"CREATE|ALTER|PREPARE|EXECUTE", re.IGNORECASE)
_HEAD_BYTES = 1000
_WORDS = frozenset({TokenKind.WORD, TokenKind.NUMBER})
_BEFORE_ACCOUNTS = {"GRANT": "TO", "REVOKE": "FROM"}
_BEFORE_OPTION = frozenset({"WITH", ",", "."})


Edit = tuple[int, int, str]
"""An edit holds a start offset, an end offset and the SQL that replaces that range."""


def may_be_unloggable(sql: bytes) -> bool:
    """Return whether the SQL may define a procedure, or a program with executable comments, or set rights."""
    is_marked = (b"/*!" in sql or b"/*M!" in sql) and _MAY_DEFINE.search(sql)
    return bool(is_marked or _PROCEDURE.search(sql, 0, _HEAD_BYTES) or _RIGHTS.search(sql))


def loggable(sql: bytes, mode: LexerMode) -> bytes:
    """Rewrite the SQL so that MariaDB logs it correctly.

    A stored program gets spaces between words that only comment delimiters separate, and loses the schema
    after its final END. A GRANT or REVOKE becomes one statement for each account. The literals of PREPARE and
    EXECUTE IMMEDIATE are rewritten in the same way.
    """
    text = sql.decode("latin-1")
    changed = _loggable(text, mode)
    return sql if changed is text else changed.encode("latin-1")


def _loggable(text: str, mode: LexerMode) -> str:
    lexed = tokenize(text, mode)
    tokens = lexed.tokens
    grants = [] if lexed.executable_comment else list(one_by_one(text, tokens))
    edits = list(in_literals(tokens, mode, lambda inner: _loggable(inner, mode)))
    if not _defines_program(tokens):
        return edited(text, edits + grants) if edits or grants else text
    edits += grants or [
        (right.start, right.start, " ")
        for left, right in itertools.pairwise(tokens)
        if {left.kind, right.kind} <= _WORDS and _MARKS.fullmatch(text, left.end, right.start)
    ]
    schema = _schema_after_end(tokens)
    if schema is not None:
        edits.append((*schema, ""))
    return edited(text, edits)


def in_literals(tokens: Sequence[Token], mode: LexerMode, rewrite: Callable[[str], str]) -> Iterator[Edit]:
    """Yield the edits that rewrite each PREPARE or EXECUTE IMMEDIATE whose statement is a single literal."""
    for number, token in enumerate(tokens):
        if token.kind is not TokenKind.STRING:
            continue
        # A parenthesis or a character set may precede the literal.
        last = tokens[number - 1].word if number else ""
        first = number - (last in ("(", "N") or last.startswith("_"))
        before = [other.word for other in tokens[max(0, first - 3) : first]]
        after = tokens[number + 1].word if number + 1 < len(tokens) else ";"
        is_dynamic = before[-2:] == ["EXECUTE", "IMMEDIATE"] or before[::2] == ["PREPARE", "FROM"]
        if is_dynamic and after in (";", "USING", ")"):
            inner = rewrite(token.value)
            if inner != token.value:
                yield token.start, token.end, quoted(inner, mode)


def edited(text: str, edits: Sequence[Edit]) -> str:
    """Return the SQL with the edits, which must not overlap."""
    parts: list[str] = []
    done = 0
    for start, end, new in sorted(edits):
        parts += text[done:start], new
        done = end
    return "".join([*parts, text[done:]])


def _schema_after_end(tokens: Sequence[Token]) -> tuple[int, int] | None:
    """Return the offsets of `d.` in a procedure's final `END d.p`, or None if it is absent or invalid."""
    last = tokens[:-1] if tokens[-1].word == ";" else tokens
    match last[-4:]:
        case [Token(word="END"), schema, Token(word="."), name] if _makes_procedure_in(tokens, schema.value):
            return schema.start, name.start
    return None


def _makes_procedure_in(tokens: Sequence[Token], schema: str) -> bool:
    for number, token in enumerate(tokens[:_HEAD_TOKENS]):
        if token.word == "PROCEDURE":
            cursor = Cursor(tokens, number + 1)
            cursor.accept("IF", "NOT", "EXISTS")
            return cursor.word(1) != "." or lower_case(as_utf8(tokens[cursor.at].value)) == lower_case(
                as_utf8(schema)
            )
        if token.word in _PROGRAMS:
            break
    return False


def _defines_program(tokens: Sequence[Token]) -> bool:
    if not tokens or tokens[0].word not in ("CREATE", "ALTER"):
        return False
    return any(token.word in _PROGRAMS for token in tokens[1:_HEAD_TOKENS])


def one_by_one(text: str, tokens: Sequence[Token]) -> Iterator[Edit]:
    """Yield edits that turn each GRANT or REVOKE into a block with one statement for each account.

    The block stops at its first error. A statement that names one account, or revokes all privileges, is left
    unchanged, since MariaDB logs it in any case.
    """
    for part in split_statements(tokens):
        if is_compound(part):
            yield from _in_program(text, part)
        elif each := _each(text, part):
            ends_text = tokens[-1].word == ";" and tokens[-2] == part[-1]
            end = tokens[-1].end if ends_text else part[-1].end
            yield part[0].start, end, f"BEGIN NOT ATOMIC {each}END"


def _in_program(text: str, tokens: Sequence[Token]) -> Iterator[Edit]:
    """Yield edits that split each GRANT or REVOKE inside a stored program or compound statement."""
    cursor = Cursor(tokens)
    while cursor.seek(*_BEFORE_ACCOUNTS):
        start = cursor.at
        if (start and tokens[start - 1].word in _BEFORE_OPTION) or cursor.word(1) == "OPTION":
            cursor.at += 1
            continue
        cursor.seek(";")
        if each := _each(text, tokens[start : cursor.at]):
            yield tokens[start].start, tokens[cursor.at - 1].end, f"BEGIN {each}END"


def _each(text: str, tokens: Sequence[Token]) -> str:
    """Return one statement for each account of a GRANT or REVOKE, or "" if it needs no rewrite."""
    words = words_of(tokens)
    before = _BEFORE_ACCOUNTS.get(tokens[0].word)
    if before not in words or ("ALL" in words and "ON" not in words):
        return ""
    start = next(number for number, token in enumerate(tokens) if token.word == before) + 1
    end = end_of_accounts(tokens, start)
    accounts = list(Cursor(tokens[start:end]).items())
    if len(accounts) < 2 or not all(accounts):
        return ""
    head, tail = text[tokens[0].start : tokens[start].start], text[tokens[end - 1].end : tokens[-1].end]
    return "".join(f"{head}{text[account[0].start : account[-1].end]}{tail}; " for account in accounts)
