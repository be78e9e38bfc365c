"""A program is refused if it builds a KILL or SHUTDOWN, but not if it has these words as data."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.rules.refusals import KILL_IN_PROGRAM, compound_refusal
from wolfscale.proxy.sql.built_kills import builds_sql, has_kill, may_spell_kill, spells_kill

RUN = "PREPARE s FROM @q; EXECUTE s"
KILLS = (
    f"SET @q = CONCAT('KILL ', id); {RUN}",
    f"SELECT CONCAT('kill query ', id, ';') INTO @q FROM information_schema.processlist LIMIT 1; {RUN}",
    f"SET @q = CONCAT_WS(' ', 'KILL', id); {RUN}",
    f"SET @q = 'KILL HARD CONNECTION ?'; {RUN} USING id",
    f"SET @q = 'KILL USER app'; {RUN}",
    f"SET @q = 'shutdown'; {RUN}",
    "DECLARE q TEXT DEFAULT 'SHUTDOWN'; EXECUTE IMMEDIATE q",
    "EXECUTE IMMEDIATE CONCAT('/* slow */ KILL ', id)",
    "EXECUTE IMMEDIATE CONCAT('KILL', ' ', id)",
)
OTHERS = (
    f"SET @q = CONCAT('ALTER TABLE ', name, ' ADD ', definition); {RUN}",
    f"SELECT CONCAT('DROP TABLE ', name) INTO @q FROM hosts WHERE state = 'shutdown'; {RUN}",
    f"INSERT films VALUES ('Kill Bill'), ('kill'), ('Shutdown of the plant'); {RUN}",
    "SELECT CONCAT('KILL ', id, ';') FROM information_schema.processlist",
    "SELECT CONCAT('KILL ', id); EXECUTE IMMEDIATE 'DO ?' USING id",
)


@pytest.mark.parametrize("body", KILLS + OTHERS)
def test_program_is_refused_only_if_it_builds_a_kill(body: str) -> None:
    tokens = tokenize(f"CREATE PROCEDURE p() BEGIN {body}; END", LexerMode()).tokens
    assert compound_refusal(tokens) is (KILL_IN_PROGRAM if body in KILLS else None)


@given(st.lists(st.tuples(st.sampled_from(KILLS + OTHERS), st.slices(60)), max_size=4))
def test_broken_sql_is_read_without_an_exception(pieces: list[tuple[str, slice]]) -> None:
    sql = " ".join(body[part] for body, part in pieces)
    tokens = tokenize(sql, LexerMode()).tokens
    assert may_spell_kill(sql.encode()) or not (spells_kill(tokens) or has_kill(tokens))
    assert not builds_sql(tokens) or "PREPARE" in sql.upper() or "IMMEDIATE" in sql.upper()
