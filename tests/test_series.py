import pytest

from wolfscale.mysql.mariadb_versions import is_newer, series_name


@pytest.mark.parametrize(
    ("version", "name"),
    [
        ("10.11.19-MariaDB-0+deb12u1-log", "10.11"),
        ("5.5.5-10.6.18-MariaDB", "10.6"),
        ("11.8.9-MariaDB-0+deb13u1 from Debian-log", "11.8"),
        ("", ""),
        ("unknown", ""),
    ],
)
def test_series_of_a_version_is_its_first_two_numbers(version: str, name: str) -> None:
    assert series_name(version) == name


@pytest.mark.parametrize(
    ("version", "than", "newer"),
    [
        ("11.8.9-MariaDB", "10.11.19-MariaDB", True),
        ("10.11.19-MariaDB", "10.6.20-MariaDB", True),
        ("10.11.19-MariaDB", "10.11.4-MariaDB", False),
        ("10.11.19-MariaDB", "11.8.9-MariaDB", False),
        ("11.8.9-MariaDB", "", False),
        ("", "10.11.19-MariaDB", False),
    ],
)
def test_version_is_newer_only_by_its_series(version: str, than: str, newer: bool) -> None:
    assert is_newer(version, than) is newer
