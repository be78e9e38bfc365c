"""An ALTER TABLE is rewritten to take its new columns from helper columns."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.ddl.alterations import Helper, NotExact, parse_alteration, with_helpers
from wolfscale.mysql.lexer import LexerMode, tokenize

PIECES = (
    *("ADD", "ADD a INT", "DEFAULT", "DEFAULT UUID()", "COLUMN", "IF NOT EXISTS", "IF EXISTS", "CHANGE", "a"),
    *("RENAME", "DROP", "AFTER", "FIRST", "CASE", "END", "KEY", "WAIT", "SERIAL", "COLLATE", "(", ")", ","),
    *("@", ".", "'", "`", "/*!", "*/", "#\n", "\xff"),
)
TEXT = st.text("'`\\,();#-/* \nb\xe4", min_size=1)


def _rewritten(clauses: str) -> tuple[str, list[Helper]]:
    text = f"ALTER TABLE t {clauses}"
    alteration = parse_alteration(text, tokenize(text, LexerMode()).tokens)
    assert alteration is not None
    return with_helpers(alteration, ["i"])


@given(st.lists(st.sampled_from(PIECES), max_size=20))
def test_any_clauses_are_rewritten_or_refused(pieces: list[str]) -> None:
    with contextlib.suppress(NotExact):
        sql, helpers = _rewritten(" ".join(pieces))
        assert all(f"CHANGE {helper.name} " in sql for helper in helpers)


@given(TEXT, TEXT)
def test_any_name_and_string_stay_text(name: str, string: str) -> None:
    quoted = "`" + name.replace("`", "``") + "`"
    value = "CONCAT('" + string.replace("\\", "\\\\").replace("'", "''") + "', UUID())"
    assert _rewritten(f"ADD {quoted} INT, ADD u TEXT DEFAULT {value} NOT NULL # comment") == (
        f"ALTER TABLE t ADD {quoted} INT, "
        f"CHANGE wolfscale_helper_1 u TEXT DEFAULT {value} NOT NULL AFTER {quoted}",
        [Helper(name="wolfscale_helper_1", data_type="TEXT", value=value)],
    )


@pytest.mark.parametrize(
    "clauses",
    [
        "MODIFY i CHAR(1), ADD u INT DEFAULT (`I` + RAND())",
        "DROP i, ADD IF NOT EXISTS i INT DEFAULT RAND()",
        "ADD u INT DEFAULT RAND() REFERENCES p (id)",
        "ADD u INT DEFAULT RAND() PARTITION BY HASH (i)",
        "ADD (u INT DEFAULT RAND()) REMOVE PARTITIONING",
        "ADD u DATE DEFAULT NULL CHECK (WEEK(u) > 1)",
    ],
)
def test_clauses_that_would_get_another_meaning_are_refused(clauses: str) -> None:
    with pytest.raises(NotExact):
        _rewritten(clauses)
