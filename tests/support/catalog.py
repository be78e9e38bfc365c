"""What the catalog must show of MariaDB and of MySQL alike."""

from wolfscale.mysql.catalog import Catalog
from wolfscale.mysql.changed_tables import TableName


async def assert_catalog(server, source):
    """Make tables whose names differ only in their case, and read them in a session with binary results."""
    server.execute(
        "SET foreign_key_checks=0",
        "CREATE DATABASE listé CHARSET latin1",
        "CREATE DATABASE Listé",
        "CREATE TABLE Listé.p (id INT PRIMARY KEY)",
        "CREATE TABLE listé.c (id INT PRIMARY KEY, é CHAR(9), g INT AS (LENGTH(é)), KEY a (é DESC, id), "
        "UNIQUE u (é(3)), FOREIGN KEY (id) REFERENCES Listé.p (id) ON DELETE CASCADE)",
        "CREATE TABLE listé.C (n INT, CONSTRAINT k FOREIGN KEY (n) REFERENCES gone (id))",
        "CREATE VIEW listé.v AS SELECT 1",
    )
    child, other, view, gone = (TableName("listé", name) for name in ("c", "C", "v", "gone"))
    parent = TableName("Listé", "p")
    async with await source.connect() as connection:
        await connection.query("SET character_set_results=binary")
        catalog = Catalog(connection.query)
        tables = await catalog.tables(["listé"])
        assert set(tables) == {child, other, view}
        assert (tables[child], tables[view].type) == (("BASE TABLE", "InnoDB", 16384, 0, 0), "VIEW")
        assert set(await catalog.tables([child, gone, parent])) == {child, parent}
        assert await catalog.foreign_keys(["listé", "Listé"]) == {(parent, child), (gone, other)}
        assert await catalog.foreign_keys(["Listé"]) == set()
        columns = await catalog.columns([child, gone])
        key, text, generated = columns[child]
        assert (key.is_primary, bool(generated.expression), columns[gone]) == (True, True, [])
        assert text == ("é", "char", "char(9)", "latin1_swedish_ci", "", "", 9, 9, False, True, True)
        assert not key.has_default
        assert (await catalog.indexes([child]))[child] == [
            ("PRIMARY", "id", "BTREE", 0, True, False, False, False),
            ("u", "é", "BTREE", 3, True, True, False, False),
            ("a", "é", "BTREE", 0, False, True, True, False),
            ("a", "id", "BTREE", 0, False, False, False, False),
        ]
