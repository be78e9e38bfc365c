"""A member keeps its own logs through a clone or a new start, and gets none of its donor's."""

from dataclasses import replace

import pytest

from tests.support.mariadb import give_to_server_user
from tests.support.replication.clones import application_of, clone, set_up
from tests.support.single_server import Node, fresh_node, scratch_node
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.recovery.boot import create_data

pytestmark = pytest.mark.mariadb

OPTIONS = (
    *("--plugin-load-add=server_audit;sql_errlog", "--server-audit-logging", "--log-output=FILE,TABLE"),
    *("--general-log", "--general-log-file=logs/all", "--slow-query-log", "--slow-query-log-file=slow.txt"),
)
FILES = ("server_audit.log", "logs/all", "slow.txt", "sql_errors.log")


async def boot_with_logs(node: Node) -> None:
    (logs := node.database.data_directory / "logs").mkdir()
    give_to_server_user(logs)
    node.options = replace(node.options, extra=(*node.options.extra, *OPTIONS))
    node.reopen()
    await node.boot()


async def record(node: Node, word: str) -> None:
    async with await node.database.connect() as connection:
        await connection.query("SET long_query_time = 0")
        await connection.query(f"DO '{word}'")
        with pytest.raises(ServerError):
            await connection.query(f"DO {word}")
        await connection.query("DO 1")


async def in_tables(node: Node, word: str) -> list[bool]:
    # The general log gets this statement too, so it must not contain the word.
    pattern = f"CONCAT('%', REVERSE('{word[::-1]}'), '%')"
    return [
        await node.database.value(f"SELECT COUNT(*) FROM mysql.{table} WHERE {column} LIKE {pattern}") != "0"
        for table, column in (("general_log", "argument"), ("slow_log", "sql_text"))
    ]


def in_files(node: Node, word: str) -> list[bool]:
    return [word.encode() in (node.database.data_directory / name).read_bytes() for name in FILES]


async def test_clone_keeps_the_recipients_logs_and_brings_none_of_the_donors() -> None:
    async with fresh_node() as donor, fresh_node() as recipient:
        for node, word in ((donor, "theirs"), (recipient, "before")):
            await boot_with_logs(node)
            await record(node, word)
        recipient.log = donor.log
        async with donor.primary(5) as primary:
            await set_up(primary)
            await clone(donor, recipient, lambda: 5)
            await recipient.boot()
            assert await application_of(recipient) == await application_of(donor)
        await record(recipient, "afterwards")
        for word, is_there in (("before", True), ("afterwards", True), ("theirs", False)):
            assert in_files(recipient, word) == [is_there] * len(FILES), word
            assert await in_tables(recipient, word) == [is_there] * 2, word


@pytest.mark.parametrize("engine", ["CSV", "MyISAM"])
async def test_new_member_gets_the_donors_log_tables_without_their_rows(engine: str) -> None:
    async with fresh_node() as donor, scratch_node(donor.log) as recipient:
        await boot_with_logs(donor)
        async with await donor.database.connect() as connection:
            await connection.query("SET GLOBAL slow_query_log = OFF, SESSION sql_log_bin = 0")
            await connection.query(f"ALTER TABLE mysql.slow_log ENGINE={engine}")
            await connection.query("SET GLOBAL slow_query_log = ON")
        await record(donor, "theirs")
        async with donor.primary(5) as primary:
            await set_up(primary)
            await clone(donor, recipient, lambda: 5)
        await boot_with_logs(recipient)
        await record(recipient, "ours")
        assert await in_tables(recipient, "theirs") == [False, False]
        assert await in_tables(recipient, "ours") == [True, True]


async def test_data_that_is_created_again_keeps_the_logs() -> None:
    async with fresh_node() as node:
        await boot_with_logs(node)
        await record(node, "before")
        await node.database.query("SET STATEMENT sql_log_bin = 0 FOR CREATE DATABASE stale")
        await node.database.kill()
        await create_data(node.database, node.store)
        await node.boot()
        assert await node.database.value("SHOW DATABASES LIKE 'stale'") is None
        assert all(in_files(node, "before") + await in_tables(node, "before"))
