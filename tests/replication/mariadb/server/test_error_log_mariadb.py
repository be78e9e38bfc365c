"""A full error log is rotated, and those who read it miss no line."""

import os

import pytest

from tests.facts.facts_on_one_server import capturing_primary
from tests.support.waiting import until
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.mariadb.server.error_log import MAX_BYTES, rotate_if_full
from wolfscale.replication.mariadb.server.process import Account, LogTail, open_connection, rotated

pytestmark = pytest.mark.mariadb


async def test_full_error_log_is_rotated_without_a_lost_line_or_a_gtid():
    async with capturing_primary("SET GLOBAL log_warnings = 2") as (node, _primary):
        database, path = node.database, node.database.server.error_log
        position = await database.binlog_position()

        async def have_logged(word):
            with pytest.raises(ServerError):
                await open_connection(database.socket_path, Account(user=word, password="wrong"))
            await until(lambda: word in tail.read())

        await rotate_if_full(database, path)
        assert not rotated(path).exists()
        os.truncate(path, MAX_BYTES)
        tail = LogTail(path)
        await have_logged("the_earlier")
        await rotate_if_full(database, path)
        await have_logged("the_later")
        assert "the_earlier" in tail.read()
        assert "\0" not in tail.read()
        assert "the_later" in path.read_text()
        assert "the_earlier" not in LogTail(path, whole=True).read()
        assert await database.binlog_position() == position
