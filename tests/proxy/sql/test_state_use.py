"""SQL shows which pieces of a session's state it may set and need."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.sql.state_use import (
    ANYTHING,
    FOUND_ROWS,
    INSERT_ID,
    NAMED_LOCK,
    ROW_COUNT,
    SEQUENCES,
    Insert,
    Name,
    Piece,
    State,
    insert_of,
    state_use,
)

MODE = LexerMode()
A, B = Piece(State.VARIABLE, "A"), Piece(State.VARIABLE, "B")


def use_of(sql):
    return state_use(tokenize(sql, MODE).tokens, "app", MODE)


@pytest.mark.parametrize(
    ("sql", "sets", "needs"),
    [
        ("SELECT '@a', `@b` /* @c */", [], []),
        ("SET @a = @b", [A], [B]),
        ("SET @a = 1; SELECT @a", [A], []),
        ("IF x THEN SET @a = 1; END IF; SELECT @a", [A], [A]),
        ("IF x THEN SET @a = 1; ELSE SELECT @a; END IF", [A], [A]),
        ("DECLARE CONTINUE HANDLER FOR 1242 DO 0; SET @a = (SELECT x FROM t); SELECT @a", [A], [A]),
        ("SELECT x INTO @a FROM t; SELECT @a", [A], [A]),
        ("SELECT COUNT(*) INTO @a FROM t; SELECT @a", [A], []),
        ("DECLARE n INT; SET n = 1, NEW.x = 2, time_zone = 'UTC'", [Piece(State.SETTING, "TIME_ZONE")], []),
        ("RETURN `get_lock`('l', 0)", [NAMED_LOCK], []),
        ("CREATE TEMPORARY TABLE IF NOT EXISTS o.t (x INT)", [Piece(State.TEMPORARY_TABLE, "t", "o")], []),
        ("DO LAST_INSERT_ID(7)", [INSERT_ID], []),
        ("RETURN @@session.identity", [], [INSERT_ID]),
        ("RETURN NEXT VALUE FOR s + LASTVAL(s)", [SEQUENCES], [Piece(State.SEQUENCE, "s", "app")]),
        ("RETURN ROW_COUNT() + FOUND_ROWS()", [], [ROW_COUNT, FOUND_ROWS]),
        ("DELETE FROM t; RETURN ROW_COUNT()", [], []),
        ("EXECUTE IMMEDIATE 'SET @a = @b'", [A], [B]),
        ("EXECUTE IMMEDIATE CONCAT('SET ', x)", ANYTHING.sets, ANYTHING.needs),
    ],
)
def test_pieces_that_a_body_may_set_and_need(sql, sets, needs):
    use = use_of(sql)
    assert (use.sets, use.needs) == (set(sets), set(needs))


def test_id_after_an_insert_depends_on_the_definition_of_its_table():
    use = use_of("INSERT INTO o.t (x) VALUES (1); RETURN LAST_INSERT_ID()")
    assert (use.needs, use.inserts) == (set(), {Insert(Name("o", "t", "INSERT"), frozenset("x"))})


def test_only_the_triggers_of_a_statements_events_can_run():
    def events(sql):
        return {name.event for name in use_of(sql).names if name.name == "t"}

    assert events("SELECT * FROM t FOR UPDATE") == {""}
    assert events("REPLACE t VALUES (1)") == {"", "INSERT", "DELETE"}
    assert events("INSERT t VALUES (1) ON DUPLICATE KEY UPDATE x = 1") == {"", "INSERT", "UPDATE"}


WORDS = (
    "SET SELECT INTO FROM INSERT REPLACE VALUES CALL PREPARE EXECUTE IMMEDIATE USING DECLARE HANDLER IF THEN "
    "ELSE END CREATE TEMPORARY TABLE LASTVAL PREVIOUS VALUE FOR CURRVAL LAST_INSERT_ID ROLE NAMES STATEMENT "
    "( ) , . ; = := @ @@ @a @'é' t `t` 1 '' 'SET' 'EXECUTE IMMEDIATE'"
)
SOUP = st.lists(st.sampled_from(WORDS.split()), max_size=14).map(" ".join)


@given(SOUP, st.text(max_size=20))
def test_any_text_is_read_and_hides_no_later_assignment(words, text):
    for sql in (words, words + text):
        use_of(sql)
        insert_of(tokenize(sql, MODE).tokens, "app")
    if not words.count("'") % 2:
        assert B in use_of(f"{words}; SET @b = 1").sets
