"""A statement's verb and response show whether it has changed a row."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.proxy.execution.commit_markers import proves_change


@pytest.mark.parametrize("before", [b"", b" \n", b"/* UPDATE */ /**/", b"-- REPLACE\n# x\n"])
def test_verb_after_comments_is_found(before: bytes) -> None:
    assert proves_change(before + b"delete from t", b"", 1, counts_matches=True)


@given(st.lists(st.sampled_from([b"/*", b"*/", b"-- ", b"#", b"\n", b"UPDATE "]) | st.binary(max_size=3)))
def test_any_text_without_a_change_in_its_response_proves_none(parts: list[bytes]) -> None:
    assert not proves_change(b" ".join(parts), b"Changed: 0", 1, counts_matches=True)
