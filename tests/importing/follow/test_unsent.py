"""The stack of a transaction's parts and savepoints, where no server can be the oracle."""

import tempfile
from pathlib import Path

import pytest

from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.follow.unsent import Unsent


def stack(*items):
    unsent = Unsent()
    for item in items:
        unsent.push(item)
    return unsent


@pytest.mark.parametrize(("name", "is_known"), [("E", True), ("é", False), ("other", False)])
def test_savepoint_that_is_missing_or_depends_on_a_collation_is_not_guessed(name, is_known):
    assert stack("é", b"1", "e", b"2").roll_back(name) is is_known


def test_file_holds_no_rows_in_clear(monkeypatch, tmp_path):
    monkeypatch.setattr(tempfile, "TemporaryFile", lambda: (tmp_path / "file").open("w+b"))
    unsent = stack(b"a secret row", "a")
    unsent.spill()
    assert [*unsent.spilled(), unsent.clear()] == [b"a secret row", b""]
    assert b"secret" not in (tmp_path / "file").read_bytes()


def test_full_disk_stops_the_import_with_advice(monkeypatch):
    monkeypatch.setattr(tempfile, "TemporaryFile", lambda: Path("/dev/full").open("r+b"))  # noqa: SIM115
    unsent = stack("a", b"1")
    with pytest.raises(ImportFailed, match="make room"):
        unsent.spill()
    unsent.clear()
