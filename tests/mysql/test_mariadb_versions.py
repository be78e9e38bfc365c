"""What versions of MariaDB differ in: which is which."""

import re

import pytest

from tests.support.mariadb import ScratchMariaDB
from tests.support.paths import ROOT
from wolfscale.mysql.mariadb_versions import (
    IS_WRITABLE,
    SAME_VARIABLE,
    STORAGE_ENGINE,
    TRANSACTION_VARIABLES,
    Feature,
    Version,
    can_apply_in_parallel,
    is_untested,
    missing_features,
    other_names,
    parse_version,
)


@pytest.mark.parametrize(
    ("text", "version", "untested"),
    [
        ("5.5.5-10.11.19-MariaDB-0+deb12u1-log", (10, 11, 19), False),
        ("11.8.9-MariaDB-0+deb13u1 from Debian-log", (11, 8, 9), False),
        ("10.6.24-MariaDB", (10, 6, 24), True),
        ("11.4.9-MariaDB", (11, 4, 9), True),
        ("12.0.1-MariaDB", (12, 0, 1), True),
        ("nothing", None, False),
    ],
)
def test_version_is_read_from_what_a_server_says(text: str, version: Version | None, untested: bool) -> None:
    assert parse_version(text) == version
    assert is_untested(text) is untested


def test_parallel_replication_needs_a_release_with_its_fixes() -> None:
    assert all(map(can_apply_in_parallel, ("10.6.24", "5.5.5-10.11.15-MariaDB", "11.8.9", "12.3.1")))
    assert not any(map(can_apply_in_parallel, ("10.11.14", "11.2.6", "11.8.3", "12.0.2", "")))


@pytest.mark.parametrize(
    ("text", "needed"),
    [
        ("10.6.17", [(10, 6, 24), (10, 11, 15), (10, 6, 18)]),
        ("10.6.24", [None, (10, 11, 15), None]),
        ("10.11.14", [(10, 11, 15), (10, 11, 15), None]),
        ("11.2.6", [(11, 4, 9), (11, 4, 9), None]),
        ("12.0.2", [(12, 1, 2), (12, 1, 2), None]),
        *((text, [None, None, None]) for text in ("10.11.15", "11.8.4", "12.3.1", "unknown")),
    ],
)
def test_missing_feature_names_the_nearest_version_that_has_it(
    text: str, needed: list[Version | None]
) -> None:
    assert [missing_features(text).get(feature) for feature in Feature] == needed


@pytest.mark.parametrize(
    ("version", "engine", "transaction"),
    [((10, 6, 0), True, False), ((11, 1, 0), True, True), ((12, 0, 1), False, True)],
)
def test_trait_holds_from_its_first_to_its_last_version(
    version: Version, engine: bool, transaction: bool
) -> None:
    assert (STORAGE_ENGINE.is_in(version), TRANSACTION_VARIABLES.is_in(version)) == (engine, transaction)


def test_variable_with_two_names_is_known_by_both() -> None:
    for first, second in map(sorted, SAME_VARIABLE):
        assert other_names(first) == {second}
        assert other_names(second) == {first}
    assert not other_names("wait_timeout")


@pytest.mark.mariadb
def test_only_a_server_without_read_only_is_writable_in_either_spelling() -> None:
    with ScratchMariaDB() as server:
        for value, is_writable in ((0, 1), (1, 0)):
            server.execute(f"SET GLOBAL read_only = {value}")
            assert server.execute(f"SELECT {IS_WRITABLE}") == ((is_writable,),)
        for name in ("OFF", "ON", "NO_LOCK", "NO_LOCK_NO_ADMIN"):
            condition = IS_WRITABLE.replace("@@read_only", f"'{name}'")
            assert server.execute(f"SELECT {condition}") == ((name == "OFF",),)


def test_no_other_module_reads_read_only() -> None:
    reading = re.compile(r"@@(global\.)?read_only", re.IGNORECASE)
    files = [file.name for file in (ROOT / "src").rglob("*.py") if reading.search(file.read_text())]
    assert files == ["mariadb_versions.py"]
