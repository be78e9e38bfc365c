"""What a node reads from a logged DDL statement takes work and memory in proportion to its length."""

import pytest

from tests.support.growth import FACTOR, Cost, assert_linear, counted
from tests.support.long_sql import DDL
from wolfscale.backup.undo.ddl import _outline
from wolfscale.cluster.scans.stored_programs import _why_forbidden
from wolfscale.mysql import lexer
from wolfscale.mysql.altered_tables import altered_tables
from wolfscale.mysql.binlog.event_statements import event_change
from wolfscale.mysql.binlog.events import Statement
from wolfscale.mysql.binlog.query import Query
from wolfscale.mysql.binlog.repetition import repeatable
from wolfscale.mysql.changed_tables import changed_tables, subject_of
from wolfscale.mysql.ddl.logged_definitions import why_incomplete
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.mysql.redaction import redact
from wolfscale.mysql.writes import WriteFinder
from wolfscale.proxy.sql.state_use import state_use
from wolfscale.replication.lifecycle.sequence_ddl import marks_after
from wolfscale.replication.repair.unsafe_ddl import _parse_alter

MODE = LexerMode()
TERMS = 15


def query(sql: str) -> Query:
    return Query(timestamp=0, database="demo", sql=sql.encode(), variables={})


def statement(sql: str) -> Statement:
    return Statement(database="demo", sql=sql, is_utf8=True)


READERS = {
    "changed tables": lambda sql: changed_tables(sql, "demo"),
    "subject": subject_of,
    "altered tables": lambda sql: altered_tables(sql, "demo"),
    "repetition": lambda sql: repeatable(sql.encode()),
    "events": lambda sql: event_change(query(sql)),
    "logged definition": lambda sql: why_incomplete(query(sql), has_rows=False),
    "sequences": lambda sql: marks_after(statement(sql), {}),
    "repair": lambda sql: _parse_alter(query(sql)),
    "undo": lambda sql: _outline(statement(sql)),
    "redaction": redact,
    "refused programs": lambda sql: _why_forbidden(sql.encode(), "", "wolfscale"),
    "writes": lambda sql: WriteFinder("demo", "", MODE).writes_of_program(tokenize(sql, MODE).tokens),
    "session state": lambda sql: state_use(tokenize(sql, MODE).tokens, "demo", MODE),
}


def cost_of(reader: str, sql: str) -> Cost:
    lexer._shared_scan.cache_clear()
    with counted(memory=False) as work:
        READERS[reader](sql)
    lexer._shared_scan.cache_clear()
    with counted(bytecodes=False) as memory:
        READERS[reader](sql)
    return Cost(bytecodes=work.bytecodes, peak_bytes=memory.peak_bytes)


@pytest.mark.parametrize("kind", DDL)
def test_ten_times_the_ddl_takes_ten_times_the_work_and_memory(kind: str) -> None:
    for reader, read in READERS.items():
        read(DDL[kind].of(2))
        small, large = (cost_of(reader, DDL[kind].of(terms)) for terms in (TERMS, FACTOR * TERMS))
        print(reader, small, large)
        assert_linear(small, large)
