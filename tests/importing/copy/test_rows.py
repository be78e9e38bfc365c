"""The type of an error tells whether the source or the cluster has ended the copy of a table."""

import pytest
import trio

from tests.importing.pair import running_pair
from wolfscale.importing.copy.loaders import open_loaders
from wolfscale.importing.copy.rows import copy_rows
from wolfscale.importing.errors import ImportFailed
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.errors import ProtocolError, ServerError

pytestmark = pytest.mark.mariadb

TABLE = TableName("app", "t")


@pytest.fixture(scope="module")
def pair():
    with running_pair() as running:
        running.on_both(
            "CREATE DATABASE app", "CREATE TABLE app.t (id INT PRIMARY KEY, b LONGBLOB COMPRESSED)"
        )
        # These rows are more than the sockets' buffers hold.
        running.old.execute("INSERT INTO app.t SELECT seq, REPEAT('x', 500000) FROM app.seq_1_to_200")
        yield running


@pytest.mark.parametrize("what", ["QUERY", "CONNECTION"])
async def test_copy_rows_that_is_killed_on_the_source_raises_the_sources_error(pair, what):
    async with await pair.source.connect() as session:
        kills = [f"KILL {what} {session.connection_id}"]

        class Loaders:
            async def send(self, insert):
                if kills:
                    await trio.to_thread.run_sync(pair.old.execute, kills.pop())
                insert.loaded(insert)

        with pytest.raises((ServerError, ProtocolError)):
            await copy_rows(session, TABLE, Loaders(), lambda *_: None)


async def test_loaders_with_a_refused_row_name_the_table_and_keep_none_of_its_statement(pair):
    pair.new.execute("INSERT INTO app.t VALUES (2, '')")
    with pytest.RaisesGroup(pytest.RaisesExc(ImportFailed, match="rows of the table `app`.`t` .*Duplicate")):
        async with await pair.source.connect() as session, open_loaders(pair.target, 1) as loaders:
            await copy_rows(session, TABLE, loaders, lambda *_: None)
    assert pair.new.execute("SELECT id FROM app.t") == ((2,),)
