"""The readers of tokens look at ten times as many for ten times the SQL, whatever repeats in it."""

from collections.abc import Sequence

import pytest

from wolfscale.mysql.ddl.table_definitions import logged_tables
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.mysql.writes import Occasion, WriteFinder
from wolfscale.proxy.rewrites.new_ids import MAX_TEXT_BYTES, id_template
from wolfscale.proxy.rewrites.stored_programs import one_by_one
from wolfscale.proxy.rules.own_tables import own_tables_refusal
from wolfscale.proxy.rules.refusals import compound_refusal
from wolfscale.proxy.sql.state_use import state_use

MODE = LexerMode()


class Counted(Sequence):
    """These tokens count how many of them are read or copied."""

    def __init__(self, tokens, counts):
        self._tokens, self._counts = tokens, counts

    def __len__(self):
        return len(self._tokens)

    def __getitem__(self, index):
        found = self._tokens[index]
        is_slice = isinstance(index, slice)
        self._counts.append(len(found) if is_slice else 1)
        return Counted(found, self._counts) if is_slice else found


READERS = {
    "refusal": lambda sql, tokens: compound_refusal(tokens, "node"),
    "own tables": lambda sql, tokens: own_tables_refusal(tokens, "d", "node"),
    "tables": lambda sql, tokens: logged_tables(tokens),
    "state": lambda sql, tokens: state_use(tokens, "d", MODE),
    "writes": lambda sql, tokens: WriteFinder("d", "", MODE).writes_of_program(tokens),
    "grants": lambda sql, tokens: list(one_by_one(sql, tokens)),
}


@pytest.mark.parametrize(
    ("head", "repeated", "tail"),
    [
        ("INSERT INTO t VALUES ", "(1,'a'),", "(1,'a')"),
        ("SELECT 1 FROM t WHERE (a,b) IN (", "(?,?),", "(?,?))"),
        ("CREATE TABLE t (", "a SET('x'),", "b INT)"),
        ("SELECT CASE ", "WHEN a THEN REPLACE(a,b,c) ", "END"),
        ("SELECT 1 INTO ", "@a,", "@b"),
        ("SELECT ", "s.CURRVAL,", "1"),
        ("SET ", "time_zone='+01:00',", "@a=1"),
        ("UPDATE t JOIN ", "(SELECT ", "1"),
        ("", "CREATE TABLE t (a INT);", "DO 1"),
        ("", "ALTER TABLE t ADD a INT;", "DO 1"),
        ("", "RENAME TABLE a TO b;", "DO 1"),
        ("", "GRANT SELECT ON d.* TO a, b;", "DO 1"),
    ],
)
def test_reads_of_tokens_grow_no_faster_than_the_body(head, repeated, tail):
    def reads(reader, times):
        sql, counts = f"BEGIN NOT ATOMIC {head}{repeated * times}{tail}; END", []
        reader(sql, Counted(tokenize(sql, MODE).tokens, counts))
        return sum(counts)

    assert [name for name, reader in READERS.items() if reads(reader, 300) > 13 * reads(reader, 30)] == []


def test_dynamic_sql_that_runs_again_is_read_once():
    statement = "SET @s = 'DELETE FROM t{}'; EXECUTE IMMEDIATE @s; "
    tokens = tokenize("".join(map(statement.format, range(50))), MODE).tokens
    writes = WriteFinder("d", "", MODE).writes_of_program(tokens)
    assert {write.name.name for write in writes} == {f"t{number}" for number in range(50)}
    assert len(writes) <= 2 * 50


@pytest.mark.parametrize(
    ("earlier", "times", "is_read"),
    [
        ("PREPARE s FROM 'DO 1'", 63, True),
        ("PREPARE s FROM 'DO 1'", 64, False),
        ("EXECUTE IMMEDIATE 'DO 1'", 63, True),
        ("EXECUTE IMMEDIATE 'DO 1'", 64, False),
        ("GRANT EXECUTE ON d.* TO a", 200, True),
        ("UPDATE jobs SET execute = 1", 200, True),
    ],
)
def test_dynamic_sql_is_read_or_reported_as_unread(earlier, times, is_read):
    sql = (
        f'EXECUTE IMMEDIATE "BEGIN NOT ATOMIC {earlier}; END"; ' * times + "EXECUTE IMMEDIATE 'DELETE FROM t'"
    )
    finder = WriteFinder("d", "", MODE)
    writes = finder.writes_of_program(tokenize(sql, MODE).tokens)
    assert (writes[-1].name.name, writes[-1].occasion) == (
        ("t", Occasion.RUN) if is_read else ("", Occasion.UNREAD)
    )
    assert finder.has_set_zone != is_read


def test_dynamic_sql_that_runs_itself_is_reported_as_unread():
    sql = "PREPARE s FROM 'BEGIN NOT ATOMIC " + "EXECUTE s; " * 30 + "END'; EXECUTE s"
    writes = WriteFinder("d", "", MODE).writes_of_program(tokenize(sql, MODE).tokens)
    assert {write.occasion for write in writes} == {Occasion.UNREAD}


def test_search_for_id_calls_ends_at_a_comment_that_is_not_closed():
    assert id_template(b"SELECT " + b"/* " * MAX_TEXT_BYTES + b"wolfscale_id()", MODE) is None
