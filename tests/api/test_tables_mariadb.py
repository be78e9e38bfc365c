"""The HTTP API learns from a real server which columns an insert may omit, and which keys find a row."""

import pytest

from tests.api.one_server import Session
from tests.support.mariadb import ScratchMariaDB
from wolfscale.api.data.tables import Holds, Tables, UniqueKey
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection

pytestmark = pytest.mark.mariadb

NAME = "it's \\ é"


async def test_table_with_an_odd_name_is_read_with_its_defaults_and_whole_unique_keys():
    with ScratchMariaDB() as server:
        server.execute(
            "CREATE DATABASE app",
            f"CREATE TABLE app.`{NAME}` (id INT AUTO_INCREMENT PRIMARY KEY, needed INT NOT NULL, "
            "blank CHAR(9) NOT NULL DEFAULT '', y YEAR(2), g INT AS (needed + 1), "
            "KEY (needed), UNIQUE (blank(3)), UNIQUE pair (y, needed))",
            "GRANT SELECT ON app.* TO api@localhost IDENTIFIED BY 'secret'",
        )
        connection = await Connection.connect(user="api", password="secret", socket_path=server.socket_path)
        async with connection:
            table = await Tables().read(Session(connection), TableName("app", NAME))
    columns = table.columns.values()
    assert [each.name for each in columns if not each.optional] == ["needed"]
    assert [each.name for each in columns if each.automatic] == ["id"]
    assert [each.name for each in columns if each.generated] == ["g"]
    assert table.column("y").holds is Holds.YEAR
    assert table.keys == (
        UniqueKey(name="PRIMARY", columns=("id",)),
        UniqueKey(name="pair", columns=("y", "needed")),
    )
