"""DDL that the proxy does not see leaves one result on all members, or an error in status."""

from functools import partial

import pymysql
import pytest
import trio

from tests.support.cluster.backups import backing_up, planned, wait_backup, wait_uploaded
from tests.support.cluster.checkpoints import wait_checkpointed
from tests.support.cluster.commands import config_of, run, wolfscale
from tests.support.cluster.damage import acknowledged, compare, verify, wait_graded, wait_sound
from tests.support.cluster.logs import logged
from tests.support.contents import contents, differences
from tests.support.mariadb import ScratchMariaDB
from tests.support.seeds import chance_from
from tests.support.waiting import until
from wolfscale.api.client import fetch_diagnosis
from wolfscale.cli.common.exits import Exit
from wolfscale.demo.servers import query_server
from wolfscale.replication.members.backups import UNSAFE_DDL

pytestmark = pytest.mark.cluster

SETTINGS = {"cluster": {"verify_percent": 0}}
OBJECTION = "DDL may have another result on this server than on the leader that ran it"
BUILDS = "CREATE OR REPLACE PROCEDURE built(text TEXT CHARSET utf8mb4) EXECUTE IMMEDIATE text"
USERS = (
    "CREATE OR REPLACE TABLE users (id INT PRIMARY KEY)",
    "INSERT INTO users SELECT seq FROM seq_1_to_50",
)
ADD_TOKEN = "ALTER TABLE users ADD token CHAR(36) NOT NULL DEFAULT UUID()"
TOKENS = "SELECT * FROM users ORDER BY id"
GOES_ON = f"CREATE OR REPLACE PROCEDURE goes_on() BEGIN CALL built('{ADD_TOKEN}'); DO SLEEP(600); END"
SLEEPING = "SELECT id FROM information_schema.processlist WHERE state = 'User sleep'"

KEYS = {"primary key": ", PRIMARY KEY (n)", "unique key": ", UNIQUE (n)", "no key": ""}
ENGINES = ("InnoDB", "InnoDB", "Aria", "MyISAM")
FILLS = (
    "ALTER TABLE {t} ADD x CHAR(36) DEFAULT UUID()",
    "ALTER TABLE {t} ADD COLUMN IF NOT EXISTS x DOUBLE NOT NULL DEFAULT RAND() FIRST, ADD y INT",
    "/* a migration */ alter table demo.{t} /*!50000 add (y INT, x DATETIME(6) DEFAULT SYSDATE(6)) */",
    "SET STATEMENT lock_wait_timeout = 60 FOR ALTER TABLE {t} ADD x BIGINT UNSIGNED DEFAULT (UUID_SHORT())",
)
NUMBERS = ("ALTER TABLE {t} ADD x SERIAL", "ALTER IGNORE TABLE {t} ADD UNIQUE (g)")
HARMLESS = (
    "ALTER TABLE {t} ADD x VARCHAR(30) DEFAULT 'UUID()'",
    "ALTER TABLE {t} ADD COLUMN IF NOT EXISTS g CHAR(36) DEFAULT UUID()",
    "ALTER TABLE {t} ALTER g SET DEFAULT (RAND() * 9), AUTO_INCREMENT = 7",
    "ALTER TABLE {t} MODIFY n BIGINT NOT NULL AUTO_INCREMENT UNIQUE",
)
COPIES = {
    "CREATE TABLE made SELECT * FROM liked": True,
    "CREATE TABLE made (f FLOAT DEFAULT 1.23456789) SELECT 1 AS n": True,
    "SET STATEMENT sql_mode = ANSI FOR CREATE TABLE made ENGINE=MyISAM COMMENT 'kept' SELECT 1 AS n": True,
    "CREATE TABLE made LIKE own": True,
    "CREATE TABLE made LIKE liked": False,
    "CREATE TABLE made (\n  n INT\n)": False,
    "CREATE TABLE made (f FLOAT DEFAULT 1.5 COMMENT 'why?') COMMENT='why not?' SELECT 'é' AS `é`": False,
}
"""Each of these statements makes a table, whose logged definition is or is not incomplete."""
SOURCES = (
    "DROP TABLE IF EXISTS made",
    "CREATE OR REPLACE TABLE liked (e ENUM('👍', '👎') DEFAULT '👎', v VARCHAR(9) DEFAULT 'a😀') "
    "COLLATE utf8mb4_bin",
    "INSERT INTO liked (e) VALUES ('👍'), ('👎')",
    "CREATE TEMPORARY TABLE own (v VARCHAR(9)) CHARSET koi8r",
)


def built(sql):
    return f"CALL built({pymysql.converters.escape_str(sql)})"


def objections(cluster):
    return {each["gtid"] for number in cluster.numbers for each in logged(cluster, number, OBJECTION)}


async def assert_one_result(cluster, query):
    """Check that each node at once shows what the leader has, and later has it itself."""
    found = [await acknowledged(cluster, number, query) for number in cluster.numbers]
    await wait_sound(cluster)
    assert found == [await cluster.query(number, query, "demo") for number in cluster.numbers]
    assert len(set(found)) == 1
    copies = {number: await contents(partial(cluster.run_on, number)) for number in cluster.numbers}
    assert not [label for label in differences(copies) if "`wolfscale`" not in label]
    return found[0]


def generated_changes(count):
    """Yield a table's name, the statements that make it, an ALTER, and whether replicas may differ."""
    chance = chance_from(120)
    for number in range(count):
        key, engine, rows = chance.choice(list(KEYS)), chance.choice(ENGINES), chance.choice((0, 9, 9, 9))
        name = chance.choice(("t", "`größe`", "`a b`"))
        statements = (FILLS, NUMBERS, HARMLESS)[number % 3]
        making = (
            f"CREATE OR REPLACE TABLE {name} (n INT NOT NULL, g INT{KEYS[key]}) ENGINE={engine}",
            f"INSERT INTO {name} SELECT 10 - seq, seq % 3 FROM seq_1_to_9 LIMIT {rows}",
        )
        is_unordered = key == "no key" or engine != "InnoDB"
        is_unsafe = bool(rows) and (statements is FILLS or (statements is NUMBERS and is_unordered))
        yield name, making, chance.choice(statements).format(t=name), is_unsafe


async def test_generated_alter_has_one_result_and_is_fetched_only_if_it_is_built_and_unsafe(cluster):
    await run(cluster, 1, [BUILDS])
    async with ScratchMariaDB(tcp=True) as plain:
        on_plain = partial(query_server, (plain.socket_path, "root", ""))
        [[(collation,)]] = await run(cluster, 1, ["SELECT @@collation_database"])
        await on_plain([f"CREATE DATABASE demo COLLATE {collation}"])
        for name, making, change, is_unsafe in generated_changes(18):
            shape = [f"SHOW CREATE TABLE {name}", f"SELECT COUNT(*) FROM {name}"]
            wanted = (await on_plain(["USE demo", *making, change, *shape]))[-2:]
            for sql in (built(change), change):
                before = objections(cluster)
                try:
                    await run(cluster, 2, [*making, sql])
                except pymysql.MySQLError as error:
                    if sql != change or "WolfScale does not allow" not in str(error):
                        raise
                    continue
                await assert_one_result(cluster, f"SELECT * FROM {name} ORDER BY n")
                assert await run(cluster, 3, shape) == [tuple(rows) for rows in wanted], (making, sql)
                assert len(objections(cluster) - before) == (is_unsafe and sql != change), (making, sql)


async def test_table_whose_logged_definition_is_incomplete_is_fetched(cluster):
    await run(cluster, 1, [BUILDS])
    for sql, is_incomplete in COPIES.items():
        before = objections(cluster)
        await run(cluster, 2, [*SOURCES, built(sql)])
        await assert_one_result(cluster, "SELECT * FROM made")
        assert (await compare(cluster, "made")).is_equal, sql
        assert len(objections(cluster) - before) == is_incomplete, sql


async def test_table_made_from_a_query_in_latin1_keeps_its_characters(cluster):
    await run(cluster, 1, ["CREATE OR REPLACE TABLE liked (`é` ENUM('ä', 'ö') DEFAULT 'ö')"])
    await run(cluster, 2, ["SET NAMES latin1", "CREATE OR REPLACE TABLE made SELECT * FROM liked"])
    [(_, definition)] = await assert_one_result(cluster, "SHOW CREATE TABLE made")
    assert "`é` enum('ä','ö') DEFAULT 'ö'" in definition


async def test_tables_that_are_filled_again_and_again_under_one_name_have_one_result(cluster):
    steps = [BUILDS, "DROP TABLE IF EXISTS users, kept_0, kept_1, kept_2"]
    for number in range(3):
        again = built("ALTER TABLE users ADD other DOUBLE DEFAULT RAND()")
        steps += [*USERS, built(ADD_TOKEN), again, f"RENAME TABLE users TO kept_{number}"]
        steps.append(f"DELETE FROM kept_{number} WHERE id < 5")
    await run(cluster, 2, steps)
    rows = await assert_one_result(
        cluster, "SELECT * FROM kept_0 JOIN kept_1 USING (id) JOIN kept_2 USING (id) ORDER BY id"
    )
    assert len(rows) == 46


async def test_built_grant_that_fails_for_its_second_account_leaves_the_same_rights_everywhere(cluster):
    leader = await cluster.wait_writable()
    await cluster.on_writable(
        [
            "CREATE OR REPLACE USER first",
            "CREATE OR REPLACE PROCEDURE demo.grants() "
            "EXECUTE IMMEDIATE CONCAT('GRANT SELECT ON demo.* TO first, ', 'missing')",
        ]
    )
    repairs = len(logged(cluster, leader, "repaired"))
    with pytest.raises(pymysql.MySQLError, match="1133"):
        await run(cluster, leader, ["CALL grants()"])
    await cluster.wait_for(lambda _: len(logged(cluster, leader, "repaired")) > repairs, "the repair")
    await wait_sound(cluster)
    assert len({await cluster.query(number, "SHOW GRANTS FOR first") for number in cluster.numbers}) == 1


async def lose_leader_before_the_fetch(cluster, *, amid_program=False):
    """Return the leader that is lost, and the tokens that it has shown."""
    leader = await cluster.wait_writable()
    await run(cluster, leader, [BUILDS, GOES_ON, *USERS])
    await wait_sound(cluster)
    # A reader's lock keeps each follower from executing the statement, and so from fetching the table.
    blockers = [await cluster.admin(number) for number in cluster.followers(leader)]
    for blocker in blockers:
        blocker.cursor().execute("LOCK TABLES demo.users READ")
    if amid_program:
        blockers.append(await trio.to_thread.run_sync(cluster.clients.connect, leader))
        blockers[-1]._execute_command(pymysql.constants.COMMAND.COM_QUERY, "CALL goes_on()")
        await until(partial(cluster.query, leader, SLEEPING), "the program to go on")
    else:
        await run(cluster, leader, [built(ADD_TOKEN)])
        await wait_checkpointed(cluster, leader, alone=True)
    tokens = await cluster.query(leader, TOKENS, "demo")
    cluster.kill(leader)
    for blocker in blockers:
        blocker._force_close()
    successor = await cluster.wait_successor(leader)
    await wait_graded(cluster, dict.fromkeys(cluster.followers(leader), "damaged"))
    diagnosis = await fetch_diagnosis(cluster.node(successor).endpoint)
    assert f"node-{successor} leads with its own result of DDL on demo.users" in repr(diagnosis)
    return leader, tokens


async def test_result_of_a_lost_leader_is_missed_in_status_and_counts_when_it_returns(cluster):
    leader, tokens = await lose_leader_before_the_fetch(cluster)
    cluster.launch(leader)
    await wait_sound(cluster)
    assert await assert_one_result(cluster, TOKENS) == tokens


async def test_result_of_a_leader_that_is_lost_amid_a_program_waits_for_the_operator(cluster):
    leader, tokens = await lose_leader_before_the_fetch(cluster, amid_program=True)
    successor = await cluster.wait_writable()
    cluster.launch(leader)
    await cluster.wait_for(
        lambda found: any(len(each.members) == 3 for each in found[successor].verification.differing),
        "a verdict on all three copies",
    )
    assert await cluster.query(leader, TOKENS, "demo") == tokens
    code, _, words = await verify(cluster, "demo.users", "--repair", "--from", f"node-{leader}")
    assert code == Exit.OK, words
    assert await assert_one_result(cluster, TOKENS) == tokens


async def test_operator_keeps_the_result_of_the_new_leader(cluster):
    leader, _ = await lose_leader_before_the_fetch(cluster)
    successor = await cluster.wait_writable()
    tokens = await cluster.query(successor, TOKENS, "demo")
    repair = ("verify", "demo.users", "--repair", "--from", f"node-{successor}")
    await wolfscale(*repair, *config_of(cluster, successor))
    await wait_graded(cluster, dict.fromkeys(cluster.followers(leader), "sound"))
    cluster.launch(leader)
    await wait_graded(cluster, {leader: "damaged"})
    await cluster.wait_level()
    code, _, words = await verify(cluster, "demo.users", "--repair")
    assert code == Exit.OK, words
    assert await assert_one_result(cluster, TOKENS) == tokens


async def test_restore_past_unsafe_ddl_names_the_table_and_a_new_backup_has_the_result(tmp_path):
    store = tmp_path / "store"
    store.mkdir()
    async with planned(3, SETTINGS | backing_up(str(store))) as cluster:
        await cluster.start()
        await run(cluster, 1, [BUILDS, *USERS])
        await wait_uploaded(cluster, 1)
        [older] = (path.stem for path in store.glob("*/manifests/*"))
        _, tokens = await run(cluster, 1, [built(ADD_TOKEN), TOKENS])
        await wait_sound(cluster)
        await wait_backup(cluster, 1, lambda _: len(list(store.glob("*/manifests/*"))) > 1)
        await run(cluster, 1, ["CREATE TABLE later (n INT)"])
        await wait_uploaded(cluster, 1)
    async with planned(1, {}) as restored:
        code, _, words = await wolfscale("restore", str(store), "--backup", older, *config_of(restored, 1))
        assert (code, f"warning: demo.users may differ: {UNSAFE_DDL}" in words) == (Exit.INEXACT, True), words
    async with planned(1, {}) as restored:
        code, _, words = await wolfscale("restore", str(store), *config_of(restored, 1))
        assert code == Exit.OK, words
        await restored.start()
        assert await run(restored, 1, [TOKENS]) == [tokens]
