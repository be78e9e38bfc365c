"""A read-only transaction keeps the isolation level with which it began, on whichever server it reads."""

import itertools

import pytest

from tests.support.proxy.pair import Pair, cluster, rows
from tests.support.waiting import until
from wolfscale.proxy.cluster.consistency import sequence_of

pytestmark = pytest.mark.mariadb

LEVELS = ("READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE")
SET_LEVEL = "SET SESSION TRANSACTION ISOLATION LEVEL "
SETTINGS = (SET_LEVEL + "{}", SET_LEVEL + "{}, READ WRITE", "SET tx_isolation = REPLACE('{}', ' ', '-')")
READ_ON_LEADER = "SELECT @v := v FROM t WHERE id = 1"


def reads_around_an_update(servers, connection):
    """Return what a connection reads before, during and after another's transaction."""
    with servers.primary.pymysql(database="demo", autocommit=False) as other:
        seen = [rows(connection, READ_ON_LEADER)]
        if rows(other, "SELECT 1 FROM t WHERE id = 1 FOR UPDATE SKIP LOCKED"):
            for sql in ("UPDATE t SET v = CONCAT(v, '+') WHERE id = 1", "COMMIT"):
                rows(other, sql)
                seen.append(rows(connection, READ_ON_LEADER))
        return seen


@pytest.mark.parametrize("between", ["SELECT 1", "SELECT v FROM t", "SET @x = 1", "COMMIT AND CHAIN"])
@pytest.mark.parametrize("first", ["READ COMMITTED", "REPEATABLE READ"])
async def test_new_level_of_the_session_takes_effect_as_on_mariadb(servers: Pair, first, between):
    def run(connect, middle):
        with connect(database="demo") as connection:
            for sql in (SET_LEVEL + first, "START TRANSACTION READ ONLY", *middle):
                rows(connection, sql)
            seen = reads_around_an_update(servers, connection)
            connection.begin()
            return seen, reads_around_an_update(servers, connection)

    async def observe(middle, *, through_proxy):
        servers.change("UPDATE demo.t SET v = 'one' WHERE id = 1")
        if not through_proxy:
            return run(servers.primary.pymysql, middle)
        [(position,)] = servers.primary.execute("SELECT @@gtid_binlog_pos")
        async with cluster(servers) as proxy:
            await until(lambda: proxy.views.progress.applied_sequence == sequence_of(position))
            return await proxy.run(run, proxy.connect, middle)

    for setting, level in itertools.product(SETTINGS, LEVELS):
        for middle in itertools.permutations((setting.format(level), between)):
            expected = await observe(middle, through_proxy=False)
            assert await observe(middle, through_proxy=True) == expected, middle
