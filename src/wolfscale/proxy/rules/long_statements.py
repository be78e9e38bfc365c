"""Long SQL is shortened before it is classified, in chunks between which other sessions run.

Python needs about a second to tokenize a megabyte, and no other session would run meanwhile. So SQL of more
than `MAX_WHOLE_BYTES` is read once by the `LongStatementScanner`, and the short result is classified as if
the client had sent it. Two cases go to a thread instead (`Classifier.classify_apart`): SQL that is still
long, such as a stored program or a long SET, and SQL whose original offsets are needed, such as a statement
prepared from an expression or a CREATE TABLE without an engine.
"""

import codecs
import re
from collections.abc import Iterator
from dataclasses import replace

import trio

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.lexer import REPLACE_CHARACTER, LexerMode, codec_of, decode_sql, encode_sql, tokenize
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.rules.apart import apart
from wolfscale.proxy.rules.assignments import assigns_mode
from wolfscale.proxy.rules.classification import other_mode_refusal
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.digest import MAX_WHOLE_BYTES
from wolfscale.proxy.rules.statement import WRITE_WORDS, Effect, Kind, Statement, Trait
from wolfscale.proxy.sql.scanner import PIECE_BYTES, QUERY_WORDS, LongStatementScanner
from wolfscale.proxy.sql.splitting import split_statements

MAX_EXPRESSION_BYTES = 4 << 20
"""SQL that prepares a statement from an expression is tokenized unshortened, up to this length."""
_begins_with_expression = re.compile(
    rb"\s*+(?:PREPARE\s++\w++\s++FROM|EXECUTE\s++IMMEDIATE)\s++(?:@|\w++\s*+\()", re.IGNORECASE
).match
"""This function recognizes the usual forms of such SQL, which can then be refused before it is tokenized."""
_UNSEEN = frozenset(
    {
        Trait.USES_TABLES,
        Trait.USES_FILE,
        Trait.READS_INSERT_ID,
        Trait.SETS_INSERT_ID,
        Trait.READS_LAST_VALUE,
        Trait.READS_USER_VARIABLES,
    }
)
"""The part of a statement that has not arrived is assumed to have these traits."""


class ExpressionTooLong(ProxyError):
    """The SQL prepares a statement from an expression, and is too long to be tokenized (error 1153)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.NET_PACKET_TOO_LARGE,
            "42000",
            "The proxy prepares statements from expressions in texts of up to "
            f"{MAX_EXPRESSION_BYTES >> 20} MiB only: give the text as one literal",
        )


def text_pieces(sql: bytes) -> Iterator[bytes]:
    """Yield the SQL in chunks that are small enough to process without blocking other sessions."""
    for start in range(0, len(sql), PIECE_BYTES):
        yield sql[start : start + PIECE_BYTES]


async def feed_in_turns(scanner: LongStatementScanner, text: str) -> None:
    """Scan a chunk of SQL, and let other sessions run meanwhile and afterwards."""
    for _ in scanner.feeding(text):
        await trio.lowlevel.checkpoint()
    await trio.lowlevel.checkpoint()


async def shortened(sql: bytes, mode: LexerMode, character_set: str) -> bytes:
    """Return the SQL shortened by the `LongStatementScanner`, or unchanged if it is already short.

    Args:
        sql: the SQL as the client sent it.
        mode: the session's lexer mode.
        character_set: the session's character_set_client, or "" if the lexer can read it byte by byte.
    """
    if len(sql) <= MAX_WHOLE_BYTES:
        return sql
    scanner = LongStatementScanner(mode)
    decoder = codecs.getincrementaldecoder(codec_of(character_set))(REPLACE_CHARACTER)
    for piece in text_pieces(sql):
        await feed_in_turns(scanner, decoder.decode(piece))
    scanner.feed(decoder.decode(b"", final=True))
    return encode_sql(scanner.finish(), character_set)


async def classify(
    classifier: Classifier,
    sql: bytes,
    short: bytes,
    mode: LexerMode,
    *,
    adds_engine: bool,
    prepared: bool = False,
    character_set: str = "",
    parses: bool = True,
) -> Statement:
    """Classify SQL of any length.

    Args:
        classifier: the classifier for the shortened SQL.
        sql: the original SQL.
        short: the result of `shortened` for that SQL.
        mode: see `Classifier.classify`.
        adds_engine: whether the caller adds the session's engine to a CREATE TABLE that names none, and so
            needs the offset for it.
        prepared: see `Classifier.classify`.
        character_set: see `Classifier.classify`.
        parses: see `Classifier.classify`.

    Raises:
        ExpressionTooLong: the SQL prepares a statement from an expression and exceeds `MAX_EXPRESSION_BYTES`.
    """
    if len(sql) > MAX_EXPRESSION_BYTES and _begins_with_expression(short):
        raise ExpressionTooLong
    if len(short) <= MAX_WHOLE_BYTES:
        statement = classifier.classify(
            short, mode, prepared=prepared, character_set=character_set, parses=parses
        )
    else:
        statement = await classifier.classify_apart(
            short, mode, prepared=prepared, character_set=character_set, parses=parses
        )
    if short is sql:
        return statement
    if statement.calls is not None:
        return replace(statement, calls=None)  # The arguments that were left out may call a function.
    if statement.source is not None and len(sql) > MAX_EXPRESSION_BYTES:
        raise ExpressionTooLong
    tables = statement.tables
    lacks_engine = tables is not None and tables.engine_at is not None
    if statement.source is not None or (lacks_engine and adds_engine):
        # The offsets must refer to the original SQL.
        return await classifier.classify_apart(
            sql, mode, prepared=prepared, character_set=character_set, parses=parses
        )
    if tables is not None and lacks_engine:
        statement = replace(statement, tables=replace(tables, engine_at=None))
    if statement.refusal is None and assigns_mode(statement.assignments):
        # The SQL was shortened in the current mode, so it is shortened again in the other mode.
        parts = await apart(
            short, lambda: len(split_statements(tokenize(decode_sql(short, character_set), mode).tokens))
        )
        if parts > 1:
            other = await shortened(sql, mode.with_other_escapes(), character_set)
            text = decode_sql(other, character_set)
            refusal = await apart(other, lambda: other_mode_refusal(text, mode, classifier.node_account))
            statement = replace(statement, refusal=refusal)
    return statement


def classify_beginning(first_word: str) -> Statement | None:
    """Classify a single statement whose end has not arrived yet, or return None if the end may matter.

    The classification assumes that the rest of the statement assigns user variables.

    Args:
        first_word: the statement's first word, in upper case.
    """
    if first_word in WRITE_WORDS or first_word == "LOAD":
        verb = {Trait[first_word]} if first_word in WRITE_WORDS else set()
        return Statement(
            kind=Kind.WRITE,
            reason="a very large statement that changes rows",
            may_write=True,
            keeps_found_rows=True,
            traits=_UNSEEN | verb | {Trait.IGNORE, Trait.ON_DUPLICATE_KEY},
            effects=Effect.USER_VARIABLES,
        )
    if first_word == "CALL":
        return Statement(
            kind=Kind.OTHER,
            reason="calls a procedure, which may do anything",
            needs_marker=True,
            may_write=True,
            one_result=False,
            traits=_UNSEEN,
            effects=Effect.PERHAPS_TEMPORARY_TABLES | Effect.USER_VARIABLES,
        )
    if first_word in QUERY_WORDS:
        return Statement(
            kind=Kind.OTHER,
            reason="a very large query",
            may_write=True,
            traits=_UNSEEN,
            effects=Effect.USER_VARIABLES,
        )
    return None
