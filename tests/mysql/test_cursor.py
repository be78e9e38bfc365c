"""The cursor reads names, parentheses and lists, and no order of tokens makes it fail or go back."""

import random

import pytest

from wolfscale.mysql.cursor import LENIENT_KINDS, Cursor, between_semicolons
from wolfscale.mysql.lexer import LexerMode, tokenize


def tokens_of(sql):
    return tokenize(sql, LexerMode()).tokens


def cursor_of(sql):
    return Cursor(tokens_of(sql))


def text(tokens):
    return " ".join(token.value for token in tokens)


def test_accept_passes_all_words_or_none():
    cursor = cursor_of("if not `exists` t")
    assert not cursor.accept("IF", "NOT", "EXISTS")
    assert cursor.at == 0
    assert cursor.accept("IF", "NOT")
    assert text(cursor.rest()) == "exists t"


def test_seek_looks_into_parentheses_and_until_does_not():
    sql = "CONVERT(a USING b) 'using' USING c"
    assert text(cursor_of(sql).until("USING")) == "CONVERT ( a USING b ) using"
    cursor = cursor_of(sql)
    assert cursor.seek("USING")
    assert cursor.at == 3
    assert not cursor.seek("FROM")
    assert cursor.is_at_end


@pytest.mark.parametrize(
    ("sql", "name", "rest"),
    [
        ("t x", (None, "t"), "x"),
        ("`a.b` . `c``d` x", ("a.b", "c`d"), "x"),
        ("logs.2024 x", ("logs", "2024"), "x"),
        ("a.* x", (None, "a"), ". * x"),
        ("a.", (None, "a"), "."),
        ("'t'", None, "t"),
        ("", None, ""),
    ],
)
def test_name_is_read_with_its_schema(sql, name, rest):
    cursor = cursor_of(sql)
    assert (cursor.name(None), text(cursor.rest())) == (name, rest)


def test_lenient_name_may_be_in_double_quotes():
    assert cursor_of('"d"."t"').name("", LENIENT_KINDS) == ("d", "t")


def test_names_end_where_no_comma_follows():
    assert list(cursor_of("a, d.b c, e").names("s")) == [("s", "a"), ("d", "b")]


@pytest.mark.parametrize(
    ("sql", "inside", "rest"),
    [
        ("(a (b) ')') c", "a ( b ) )", "c"),
        ("() c", "", "c"),
        ("(a (b)", "a ( b )", ""),
        ("a (b)", None, "a ( b )"),
    ],
)
def test_group_ends_at_its_own_parenthesis(sql, inside, rest):
    cursor = cursor_of(sql)
    group = cursor.group()
    assert (None if group is None else text(group), text(cursor.rest())) == (inside, rest)


def test_semicolon_divides_even_within_parentheses():
    assert list(map(text, between_semicolons(tokens_of("; a (;; ';' b")))) == ["a (", "; b"]


def expression(rng, depth=0):
    if depth < 4 and rng.random() < 0.4:
        return f"f ( {' , '.join(expression(rng, depth + 1) for _ in range(rng.randrange(4)))} )"
    return rng.choice(["a", "d.t", "1", "','", "'('", "`)`", "a /* , ( */ + 1", ""])


def test_generated_list_gives_back_its_items():
    rng = random.Random(1)
    for _ in range(500):
        items = [expression(rng) for _ in range(rng.randint(1, 5))]
        cursor = cursor_of(f"({' , '.join(items)}) after")
        assert list(map(text, Cursor(cursor.group()).items())) == [text(tokens_of(item)) for item in items]
        assert cursor.sees("AFTER")


STEPS = (
    lambda cursor: cursor.accept("A", "."),
    lambda cursor: cursor.skip({"A", ""}),
    lambda cursor: cursor.seek(";"),
    lambda cursor: cursor.name(""),
    lambda cursor: list(cursor.names("")),
    lambda cursor: cursor.until(","),
    lambda cursor: cursor.group(),
)


def test_any_tokens_are_read_forward_and_lose_nothing():
    rng = random.Random(2)
    for _ in range(2000):
        tokens = tokens_of(
            " ".join(rng.choices(["(", ")", ",", ".", ";", "a", "`b`", "'('"], k=rng.randrange(12)))
        )
        cursor = Cursor(tokens)
        for step in rng.choices(STEPS, k=3):
            before = cursor.at
            step(cursor)
            assert before <= cursor.at <= len(tokens)
        rest = text(cursor.rest())
        assert " , ".join(map(text, cursor.items())).split() == rest.split()
        assert cursor.is_at_end
        assert cursor.word() == ""
