"""Tables whose rows are not followed, from the check to the finish, between two plain servers."""

from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
import trio

from tests.importing.pair import running_pair
from tests.support.followed import SECRET, Followed, contents
from tests.support.importing import PlainTarget
from wolfscale.cli.import_source import choices_of
from wolfscale.importing.check.check import check
from wolfscale.importing.commands import finish
from wolfscale.importing.commands.copying import copy
from wolfscale.importing.commands.start import start
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.follow.follower import follow
from wolfscale.importing.records import TABLE, Phase

pytestmark = pytest.mark.mariadb

APP = (
    "CREATE DATABASE app",
    "USE app",
    "CREATE TABLE pages (id INT PRIMARY KEY)",
    "CREATE TABLE notes (n INT)",
    "CREATE TABLE aria (n INT) ENGINE=Aria",
    "CREATE TABLE heap (n INT, pad BINARY(200)) ENGINE=MEMORY",
    "CREATE TABLE `wörds` (id SERIAL, body TEXT, size INT AS (LENGTH(body)) STORED, "
    "at TIMESTAMP DEFAULT 20200101120000, day DATE AS (DATE(at)) STORED, FULLTEXT (body)) ENGINE=MyISAM",
    "CREATE TABLE visits (id SERIAL, page INT, FOREIGN KEY (page) REFERENCES pages (id))",
    "CREATE TRIGGER indexed AFTER INSERT ON pages FOR EACH ROW INSERT INTO `wörds` (body) VALUES ('wolf')",
    "CREATE TRIGGER b BEFORE INSERT ON `wörds` FOR EACH ROW SET NEW.body = CONCAT(NEW.body, ' ü')",
    "CREATE TRIGGER a BEFORE INSERT ON `wörds` FOR EACH ROW INSERT INTO notes VALUES (LENGTH(NEW.body))",
    "INSERT INTO pages VALUES (1), (2)",
    "INSERT INTO aria VALUES (1)",
)
CHOICES = choices_of(["app"], ["app.visits", "app.new", "app.old"], ["app.aria", "app.heap", "app.wörds"])


@pytest.fixture(scope="module")
def servers():
    with running_pair() as pair:
        pair.new.execute("SET GLOBAL max_heap_table_size = 16384")
        yield pair


@pytest.fixture
def pair(servers, monkeypatch):
    monkeypatch.setattr(finish, "QUIET_SECONDS", 0)
    servers.on_both("DROP DATABASE IF EXISTS app")
    servers.new.execute(f"DELETE FROM {TABLE}")
    servers.old.execute(*APP)
    return servers


@asynccontextmanager
async def imported(pair):
    scene = Followed(pair.old, pair.source, pair.new)
    plan = await start(scene.cluster, pair.source, ["app"], CHOICES)
    await copy(scene.cluster, plan, jobs=1, report=lambda _: None, say=print)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(follow, pair.target, SECRET)
        state = await scene.until(lambda state: state.comparison and state.comparison.ended_at)
        assert state.comparison.differing == ()
        yield scene
        nursery.cancel_scope.cancel()


async def finished(scene, after_rows=None):
    """Finish, and await `after_rows` with the session that has just inserted the rows of the MyISAM table."""

    class Watched(PlainTarget):
        @asynccontextmanager
        async def marked_ddl(self, connection, tables=None):
            was_empty = not self.server.execute("SELECT 1 FROM app.`wörds`")
            yield
            if after_rows and was_empty and self.server.execute("SELECT 1 FROM app.`wörds`"):
                await after_rows(connection)

    cluster = replace(scene.cluster, target=Watched(scene.target_server))
    await finish.finish(cluster, ignore_comparison=False, say=lambda _: None)


def assert_alike(pair):
    """Both servers have the same, also after inserts that use the triggers and the counters."""
    pair.old.execute("DELETE FROM app.visits")
    pair.on_both("INSERT INTO app.pages VALUES (99)", "INSERT INTO app.visits (page) VALUES (99)")
    assert contents(pair.new.execute, "app") == contents(pair.old.execute, "app")


async def test_check_offers_the_options_and_refuses_those_that_cannot_work(pair):
    async def obstacles(choices):
        return [each for each in await check(pair.source, ["app"], pair.target, choices) if each.blocks]

    assert await obstacles(CHOICES) == []
    pair.old.execute("CREATE VIEW app.v AS SELECT 1", "CREATE TABLE app.merged (n INT) ENGINE=MERGE")
    wrong = choices_of(["app"], ["app.pages", "app.v"], ["app.Heap", "app.aria", "app.merged"])
    offer, mistyped, merged, joined = await obstacles(wrong)
    assert "app.heap (MEMORY, 0.0 MiB)" in offer.problem
    assert offer.remedy.endswith("add: --at-finish app.heap --at-finish 'app.wörds'")
    assert mistyped.problem.endswith("app.Heap, app.v")
    assert "app.merged (MRG_MyISAM" in merged.problem
    assert joined.problem.endswith("app.visits to app.pages")


async def test_ddl_and_mixed_transactions_are_followed_and_the_rows_come_at_the_finish(pair):
    async with imported(pair) as scene:
        await trio.to_thread.run_sync(pair.old.restart)
        await scene.on_source(
            "USE app",
            *("BEGIN", "INSERT INTO pages VALUES (3)", "INSERT INTO heap (n) VALUES (1)", "SAVEPOINT s"),
            *("INSERT INTO pages VALUES (4)", "ROLLBACK TO s", "INSERT INTO aria VALUES (2)", "COMMIT"),
            *("BEGIN", "INSERT INTO pages VALUES (5)", "INSERT INTO aria VALUES (3)", "ROLLBACK"),
            "UPDATE notes, aria SET notes.n = notes.n + 1, aria.n = aria.n + 1",
            "INSERT INTO `wörds` (body) VALUES ('last')",
            "DELETE FROM `wörds` WHERE body LIKE 'last%'",
            "INSERT INTO visits (page) VALUES (1)",
            *("CREATE TABLE new LIKE heap", "RENAME TABLE heap TO old, new TO heap", "DROP TABLE old"),
            *("ALTER TABLE heap ADD m INT, ENGINE=MEMORY", "TRUNCATE heap"),
            "INSERT INTO heap (n) SELECT seq FROM seq_1_to_2000",
            *("DROP TABLE aria", "CREATE TABLE aria ENGINE=Aria SELECT 7 AS other"),
        )
        assert await scene.stop_or_end() is None
        assert not pair.new.execute("SELECT 1 FROM app.heap UNION SELECT other FROM app.aria")
        await finished(scene)
    assert_alike(pair)


async def test_finish_that_is_refused_killed_or_overtaken_can_be_run_again(pair):
    async with imported(pair) as scene:
        with pytest.raises(ImportFailed, match="still gets writes"):
            await finished(scene, lambda _: scene.on_source("INSERT INTO app.aria VALUES (2)"))

        async def kill(_):
            command.cancel()

        with trio.CancelScope() as command:
            await finished(scene, kill)
        assert (await scene.cluster.state()).plan.phase is Phase.FOLLOWING

        sessions = []

        async def lose_first_session(connection):
            sessions.append(connection)
            if len(sessions) == 1:
                pair.new.execute(f"KILL {connection.connection_id}")
                await connection.query("DO 0")

        async def overtake(_):
            before = await scene.cluster.state()
            nursery.start_soon(finished, scene, lose_first_session)
            await scene.until(lambda state: state.plan.id != before.plan.id)

        async with trio.open_nursery() as nursery:
            with pytest.raises(ImportFailed, match="another command"):
                await finished(scene, overtake)
        assert len(sessions) == 2
    assert_alike(pair)
