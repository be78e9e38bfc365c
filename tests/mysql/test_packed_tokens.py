"""Packed tokens read like a tuple of the same tokens."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.growth import counted
from wolfscale.mysql import lexer
from wolfscale.mysql.lexer import LexerMode

SIGNS = [
    *"'\"`\\.,(@? é",
    "a",
    "Select",
    "1",
    "1.5e3",
    "t.1",
    ":=",
    "/*!",
    "*/",
    "'a\\'b'",
    '"a""b"',
    "x" * 300,
]


@given(
    st.lists(st.sampled_from(SIGNS), max_size=30).map("".join),
    st.builds(LexerMode, st.booleans(), st.booleans()),
    st.slices(20),
)
def test_packed_tokens_equal_unpacked_ones(text: str, mode: LexerMode, part: slice) -> None:
    whole = lexer._scan(text, mode).tokens
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(lexer, "MAX_UNPACKED_TOKENS", 1)
        packed = lexer._scan(text, mode).tokens
    assert tuple(packed) == whole == packed
    assert tuple(packed[part]) == whole[part]
    assert [packed[-place] for place in range(len(packed))] == [whole[-place] for place in range(len(whole))]


def test_many_tokens_take_few_bytes_each() -> None:
    text = "(1,2)," * 10_000
    with counted(bytecodes=False) as cost:
        tokens = lexer.tokenize(text, LexerMode()).tokens
    assert len(tokens) == len(text)
    assert cost.peak_bytes < (2 << 20) + 8 * len(tokens)
