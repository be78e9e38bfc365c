"""The generated blocks of the manual match the code, and `make reference` changes nothing else."""

import pytest

from tests.docs.pages import DOCS
from tests.docs.reference import BEGIN, BLOCKS, END, MarkerError, filled

FIRST, SECOND = BEGIN.format("first"), BEGIN.format("second")
TEXTS = {"first": "a \\| b\n", "second": "new\n"}


@pytest.mark.parametrize("name", BLOCKS)
def test_page_is_up_to_date(name: str) -> None:
    page = (DOCS / name).read_text(encoding="utf-8")
    assert page == filled(page, BLOCKS[name]()), "run: make reference"


def test_only_the_text_between_markers_is_replaced() -> None:
    page = f"head\n{FIRST}{END}note\n{SECOND}old\n{END}foot\n"
    assert filled(page, TEXTS) == f"head\n{FIRST}\na \\| b\n\n{END}note\n{SECOND}\nnew\n\n{END}foot\n"


@pytest.mark.parametrize(
    ("page", "complaint"),
    [
        pytest.param(FIRST + END, f"after the last block:\n{SECOND}", id="missing"),
        pytest.param(SECOND + END + FIRST + END, f'before the block "second":\n{FIRST}', id="out of order"),
        pytest.param(f"{FIRST}note\n{SECOND}{END}", f'before the block "second":\n{FIRST}', id="no end"),
        pytest.param(BEGIN.format("gone") + END + FIRST + END, 'no further block "gone"', id="unknown"),
        pytest.param(FIRST + END + (SECOND + END) * 2, 'no further block "second"', id="twice"),
    ],
)
def test_page_with_wrong_markers_is_refused(page: str, complaint: str) -> None:
    with pytest.raises(MarkerError, match=complaint):
        filled(page, TEXTS)
