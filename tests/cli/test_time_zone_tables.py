"""What `wolfscale time-zones` makes of a machine's files, before it reaches a node."""

import shutil
from pathlib import Path

import pytest

from tests.support.mariadb import ScratchMariaDB
from wolfscale.cli.common import zone_tables
from wolfscale.cli.common.zone_tables import NoTimeZones, read_zones, statements

FILES = Path("/usr/share/zoneinfo")


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """Two zones, one of them also as it is under leap seconds."""
    for name in ("Europe/Berlin", "UTC", "right/UTC"):
        copy = tmp_path / name
        copy.parent.mkdir(exist_ok=True)
        shutil.copy(FILES / name.removeprefix("right/"), copy)
    (tmp_path / "tzdata.zi").write_text("# no time zone\n")
    return tmp_path


@pytest.mark.mariadb
def test_zones_take_the_place_of_those_that_were_there(directory: Path) -> None:
    zones = read_zones(directory)
    assert len(zones) == 2
    with ScratchMariaDB() as server:
        for _ in range(2):
            server.execute(*statements(zones))
        names = server.execute("SELECT Name FROM mysql.time_zone_name ORDER BY Name")
        assert names == (("Europe/Berlin",), ("UTC",))
        summer, winter = "'2026-07-01 12:00'", "'2026-01-01 12:00'"
        [hours] = server.execute(
            f"SELECT HOUR(CONVERT_TZ({summer}, 'UTC', 'Europe/Berlin')), "
            f"HOUR(CONVERT_TZ({winter}, 'UTC', 'Europe/Berlin'))"
        )
        assert hours == (14, 13)
        tables = server.execute("SHOW TABLES FROM mysql LIKE '%time_zone%'")
        assert len(tables) == 5


def test_machine_without_zones_says_what_to_install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(NoTimeZones, match="has no time zones: install the package tzdata"):
        read_zones(tmp_path)
    with pytest.raises(NoTimeZones, match="there is no directory"):
        read_zones(tmp_path / "nowhere")
    monkeypatch.setattr(zone_tables, "PROGRAM", "no-such-program")
    with pytest.raises(NoTimeZones, match="no-such-program is not installed"):
        read_zones(tmp_path)
