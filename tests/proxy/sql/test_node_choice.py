"""A client chooses a node in a hint or in its user name."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.sql.node_choice import hinted_node, user_and_node

MODE = LexerMode()
HINT = b"/* wolfscale_node = a-1 */"


@pytest.mark.parametrize(
    ("sql", "node"),
    [
        (HINT + b" SHOW STATUS", "a-1"),
        (b"SHOW STATUS /*WOLFSCALE_NODE='db.A'*/", "db.A"),
        (b"SELECT '" + HINT + b"'", ""),
        pytest.param(b"SELECT " + HINT + b" '" + b"x" * 70_000 + b"'", "a-1", id="before a long literal"),
        pytest.param(b"SELECT '" + HINT + b"x" * 70_000 + b"'", "", id="in a long literal"),
    ],
)
def test_hint_outside_literals_names_the_node(sql, node):
    assert hinted_node(sql, MODE) == node


@pytest.mark.parametrize("rest", [b"", b"=", b"= a b", b": a"])
def test_malformed_hint_is_an_error(rest):
    with pytest.raises(ProxyError, match="SHOW WOLFSCALE MEMBERS"):
        hinted_node(b"SELECT /* wolfscale_node %b */ 1" % rest, MODE)


@given(st.lists(st.sampled_from([HINT, b"/* wolfscale_node", b"*/", b"'", b"/*!", b"#"]) | st.binary()))
def test_any_text_has_a_node_or_none_or_is_refused(parts):
    sql = b"".join(parts)
    with contextlib.suppress(ProxyError):
        assert hinted_node(sql, MODE).encode() in sql


@given(st.binary(max_size=12), st.binary() | st.just(b"local"))
def test_user_name_loses_only_its_suffix(user, node):
    assert user_and_node(user) == (user, "")
    with contextlib.suppress(ProxyError):
        assert user_and_node(user + b"+wolfscale_node=" + node) == (user, node.decode("latin-1"))
