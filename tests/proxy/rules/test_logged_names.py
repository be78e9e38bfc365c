"""The tables of a logged statement are read in the character set that its event names."""

from pathlib import Path

import pytest

from tests.support.proxy.pair import Pair
from wolfscale.mysql.binlog.files import scan_file


@pytest.mark.mariadb
@pytest.mark.parametrize(("character_set", "tables"), [("utf8mb4", {("demo", "é")}), ("latin1", None)])
def test_name_beyond_ascii_is_known_in_utf8_only(servers: Pair, character_set: str, tables: object) -> None:
    [(file, offset, *_)] = servers.primary.execute("SHOW MASTER STATUS")
    [(base,)] = servers.primary.execute("SELECT @@log_bin_basename")
    servers.change(
        f"SET NAMES {character_set}, auto_increment_increment = 4",
        r"CREATE TABLE demo.`é` (i INT) COMMENT 'it\'s'",
        "DROP TABLE demo.`é`",
    )
    created = scan_file(Path(base).with_name(file), start=offset).groups[0]
    assert created.statement.changed_tables == tables
