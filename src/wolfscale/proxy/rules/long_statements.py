"""Texts of any length are judged alike: long ones are made short first, between other sessions' turns."""

import codecs
from collections.abc import Iterator
from dataclasses import replace

import trio

from wolfscale.mysql.error_numbers import Errno
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.rules.assignments import assigns_mode
from wolfscale.proxy.rules.classification import other_mode_refusal
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.digest import MAX_WHOLE_BYTES
from wolfscale.proxy.rules.statement import WRITE_WORDS, Effect, Kind, Statement
from wolfscale.proxy.sql.lexer import LexerMode, codec_of, decode_sql, encode_sql, tokenize
from wolfscale.proxy.sql.scanner import PIECE_BYTES, QUERY_WORDS, LongStatementScanner
from wolfscale.proxy.sql.splitting import split_statements

MAX_EXPRESSION_BYTES = 4 << 20
"""A text with a statement that is prepared from an expression is taken apart where it stands."""


class ExpressionTooLong(ProxyError):
    """A statement is prepared from an expression in a text that is too long to be taken apart (1153)."""

    def __init__(self) -> None:
        super().__init__(
            Errno.NET_PACKET_TOO_LARGE,
            "42000",
            "The proxy prepares statements from expressions in texts of up to "
            f"{MAX_EXPRESSION_BYTES >> 20} MiB only: give the text as one literal",
        )


def text_pieces(sql: bytes) -> Iterator[bytes]:
    """A text in pieces of a size that is worked on at a time."""
    for start in range(0, len(sql), PIECE_BYTES):
        yield sql[start : start + PIECE_BYTES]


async def shortened(sql: bytes, mode: LexerMode, character_set: str) -> bytes:
    """What of a text means something to the proxy, see `LongStatementScanner`; a short one as it is.

    Args:
        sql: as the client sent it.
        mode: how the session's server reads it.
        character_set: the session's character_set_client, "" when it is one that needs no care.
    """
    if len(sql) <= MAX_WHOLE_BYTES:
        return sql
    condenser = LongStatementScanner(mode)
    decoder = codecs.getincrementaldecoder(codec_of(character_set))("replace")
    for piece in text_pieces(sql):
        condenser.feed(decoder.decode(piece))
        await trio.lowlevel.checkpoint()
    condenser.feed(decoder.decode(b"", final=True))
    return encode_sql(condenser.finish(), character_set)


async def classify(
    classifier: Classifier,
    sql: bytes,
    short: bytes,
    mode: LexerMode,
    *,
    adds_engine: bool,
    prepared: bool = False,
    character_set: str = "",
) -> Statement:
    """Classify a text of any length.

    Args:
        classifier: judges what is short.
        sql: the text.
        short: what `condensed` makes of it.
        mode: see `Classifier.classify`.
        adds_engine: the session's engine is named in each CREATE TABLE without one: say where.
        prepared: see `Classifier.classify`.
        character_set: likewise.

    Raises:
        ExpressionTooLong: see there.
    """
    if len(short) <= MAX_WHOLE_BYTES:
        statement = classifier.classify(short, mode, prepared=prepared, character_set=character_set)
    else:
        statement = await classifier.classify_apart(
            short, mode, prepared=prepared, character_set=character_set
        )
    if short is sql:
        return statement
    if statement.source is not None and len(sql) > MAX_EXPRESSION_BYTES:
        raise ExpressionTooLong
    tables = statement.tables
    lacks_engine = tables is not None and tables.engine_at is not None
    if statement.source is not None or (lacks_engine and adds_engine):
        # Where it stands in the text counts.
        return await classifier.classify_apart(sql, mode, prepared=prepared, character_set=character_set)
    if tables is not None and lacks_engine:
        statement = replace(statement, tables=replace(tables, engine_at=None))
    if statement.refusal is None and assigns_mode(statement.assignments):
        # What is left out was read in this mode.
        tokens = tokenize(decode_sql(short, character_set), mode).tokens
        if len(split_statements(tokens)) > 1:
            other = await shortened(sql, mode.with_other_escapes(), character_set)
            text = decode_sql(other, character_set)
            statement = replace(statement, refusal=other_mode_refusal(text, mode, classifier.node_account))
    return statement


def classify_beginning(first_word: str) -> Statement | None:
    """Classify the one statement of a text whose end has not come yet; None where that may matter.

    What follows may assign user variables.

    Args:
        first_word: the statement's, upper case.
    """
    if first_word in WRITE_WORDS or first_word == "LOAD":
        return Statement(
            kind=Kind.WRITE,
            reason="a long change of rows",
            may_write=True,
            keeps_found_rows=True,
            effects=Effect.USER_VARIABLES,
        )
    if first_word == "CALL":
        return Statement(
            kind=Kind.OTHER,
            reason="calls a procedure, which may do anything",
            intent=True,
            may_write=True,
            one_result=False,
            effects=Effect.PERHAPS_TEMPORARY_TABLES | Effect.USER_VARIABLES,
        )
    if first_word in QUERY_WORDS:
        return Statement(
            kind=Kind.OTHER, reason="a long query", may_write=True, effects=Effect.USER_VARIABLES
        )
    return None
