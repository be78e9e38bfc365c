"""Each part that compares names finds a name under the spellings that MariaDB accepts for it."""

import zlib

import pytest

from wolfscale.mysql.binlog.rows import ChangedRows, Table
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.lexer import LexerMode, decode_sql, tokenize
from wolfscale.mysql.writes import GLOBAL_ZONE, WriteFinder
from wolfscale.proxy.cluster.shared_numbers import TABLE_SLOTS
from wolfscale.proxy.cluster.table_changes import slot_of, slots_of
from wolfscale.proxy.failover.logged_responses import own_changes
from wolfscale.proxy.rules.classification import classify_tokens
from wolfscale.proxy.rules.closed_databases import closed_database
from wolfscale.replication.log.recent_changes import Rebindings
from wolfscale.replication.recovery.scope import Scope

MODE = LexerMode()

pytestmark = pytest.mark.parametrize(
    ("spelled", "stored"), [("BÜCHER", "bücher"), ("ΟΔΟΣ", "οδοσ"), ("İller", "iller"), ("ЗАКАЗЫ", "заказы")]
)


def test_slots_include_that_of_the_stored_name_and_that_of_older_releases(spelled, stored):
    older = zlib.crc32(f"d.{spelled.lower()}".encode()) % TABLE_SLOTS
    assert slot_of(TableName("d", spelled)) == older
    assert {*slots_of([TableName("d", spelled)])} == {older, slot_of(TableName("d", stored))}


def test_doubt_and_rebinding_cover_the_stored_name(spelled, stored):
    for one, other in ((spelled, stored), (stored, spelled)):
        assert Scope.of([TableName("d", one)]).covers(TableName("d", other))
        rebindings = Rebindings()
        rebindings.note(7, frozenset({TableName("d", one)}))
        assert rebindings.sequence_of(TableName("d", other)) == 7


@pytest.mark.parametrize("form", ["INSERT INTO {}.t VALUES (1)", "DROP TABLE `{}`.t"])
def test_closed_database_is_closed_in_another_case(spelled, stored, form):
    sql = decode_sql(form.format(spelled).encode())
    assert closed_database(classify_tokens(tokenize(sql, MODE), MODE, ""), sql, "", [stored], MODE) == stored


def test_write_is_followed_through_a_prepared_statement_and_an_alias(spelled, stored):
    finder = WriteFinder("d", GLOBAL_ZONE, MODE)
    prepare = f"PREPARE {spelled} FROM 'UPDATE t {spelled}, u SET {stored}.a = 1'"
    list(finder.writes_of_client(tokenize(prepare, MODE).tokens))
    [write] = finder.writes_of_client(tokenize(f"EXECUTE {stored}", MODE).tokens)
    assert (write.name, write.columns) == (("d", "t"), ("a",))


def test_rows_of_a_lost_statement_are_told_from_those_of_its_trigger(spelled, stored):
    tables = (Table(schema="d", name=name, types=b"", metadata=(), lengths=()) for name in (stored, "log"))
    changes = [ChangedRows(table=table, type=0, count=1, first=()) for table in tables]
    for name in (stored, spelled.replace("İ", "I")):
        tokens = tokenize(decode_sql(f"DELETE FROM {name}".encode()), MODE).tokens
        assert own_changes(tokens, changes) == changes[:1]
