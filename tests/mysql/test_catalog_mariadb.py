"""The catalog of a MariaDB, as an account that may only read sees it."""

import pytest

from tests.support.catalog import assert_catalog
from tests.support.importing import USER, as_source, source_server
from wolfscale.mysql.catalog import Catalog
from wolfscale.mysql.changed_tables import TableName

pytestmark = pytest.mark.mariadb


async def test_catalog_with_similar_names_describes_the_right_tables():
    with source_server() as server:
        source = as_source(server)
        server.execute(f"REVOKE ALL ON *.* FROM {USER}", f"GRANT SELECT ON *.* TO {USER}")
        await assert_catalog(server, source)
        parent, child = TableName("Listé", "p"), TableName("listé", "c")
        server.execute("ALTER TABLE listé.c ALTER INDEX a IGNORED")
        async with await server.connect() as connection:
            catalog = Catalog(connection.query)
            assert await catalog.cascades() == await catalog.cascades(child) == {(parent, child)}
            assert await catalog.cascades(TableName("listé", "C")) == set()
            assert {part.key for part in (await catalog.indexes([child]))[child] if part.is_ignored} == {"a"}
