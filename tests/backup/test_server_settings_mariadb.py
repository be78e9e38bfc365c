"""A server with recorded settings converts times, and has options, as the one that they were read from."""

import pytest

from tests.support.mariadb import ScratchMariaDB
from tests.support.seeds import chance_from
from wolfscale.backup.server_settings import as_arguments, differences, read_settings, zone_file

pytestmark = pytest.mark.mariadb

OPTIONS = ("--div-precision-increment=9", "--default-time-zone=+03:00", "--old-mode=", "--ft-min-word-len=2")


@pytest.mark.parametrize("zone", ["Africa/Casablanca", "Australia/Lord_Howe", "EET-2"])
async def test_recorded_settings_make_a_server_like_the_original(zone, monkeypatch):
    chance = chance_from(1)
    monkeypatch.setenv("TZ", zone)
    async with ScratchMariaDB(arguments=OPTIONS) as original, await original.connect() as connection:
        settings = await read_settings(connection)
        assert (len(settings.zone) > 1) == ("/" in zone)
        near = [at + step for at, _ in settings.zone[1:] for step in (-1, 0, chance.randint(-7200, 7200))]
        times = ", ".join(
            f"FROM_UNIXTIME({at}), UNIX_TIMESTAMP('1970-01-01' + INTERVAL {at} SECOND)"
            for at in (*near, *(chance.randrange(1 << 31) for _ in range(200)))
        )
        queries = ("SET time_zone = 'SYSTEM'", f"SELECT 1 / 3, @@GLOBAL.time_zone, @@old_mode, {times}")
        (file := original.directory / "zone").write_bytes(zone_file(settings.zone))
        monkeypatch.setenv("TZ", f":{file}")
        async with (
            ScratchMariaDB(arguments=as_arguments(settings.options)) as copy,
            await copy.connect() as own,
        ):
            assert copy.execute(*queries) == original.execute(*queries)
            assert differences(settings, await read_settings(own)) == []
