"""Generated inputs are collected beforehand, so that one proxy serves them all."""

import hypothesis
from hypothesis import strategies as st

from tests.support.seeds import CHAOS

EXAMPLES = 2000 if CHAOS else 60


def examples(strategy: st.SearchStrategy[bytes]) -> list[bytes]:
    """A fixed choice, so that all run against one proxy."""
    found: list[bytes] = []

    @hypothesis.settings(max_examples=EXAMPLES)
    @hypothesis.given(strategy)
    def collect(data: bytes) -> None:
        found.append(data)

    collect()
    return found
