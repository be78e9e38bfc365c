"""The list of tests that `make test` runs names tests that exist."""

import pytest

from tests.essential import ESSENTIAL
from tests.support.paths import ROOT


@pytest.mark.parametrize("entry", ESSENTIAL)
def test_entry_names_a_test(entry):
    file, _, name = entry.partition("::")
    function, _, case = name.partition("[")
    source = (ROOT / file).read_text()
    assert f"def {function or 'test_'}" in source
    assert case.rstrip("]").rpartition("-")[2].lower() in source.lower()
