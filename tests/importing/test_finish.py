"""`finish` and `status` with a source that lags or is lost, and a plain server in the cluster's place."""

import dataclasses
import re
from contextlib import asynccontextmanager

import pytest
import trio

from tests.importing.pair import running_pair
from tests.support.followed import followed
from tests.support.importing import USER, source_server
from tests.support.waiting import until
from wolfscale.cli import import_status
from wolfscale.cli.common.exits import CommandError
from wolfscale.importing import upstream
from wolfscale.importing.commands import finish as finishing
from wolfscale.importing.commands.without_source import finish_without_source
from wolfscale.importing.errors import ImportFailed, SourceUnavailable
from wolfscale.importing.events import copy_events
from wolfscale.importing.records import Phase

pytestmark = pytest.mark.mariadb


@pytest.fixture(scope="module")
def pair():
    with running_pair() as running:
        running.old.arguments += ["--log-slave-updates", "--slave-parallel-threads=4"]
        running.old.restart()
        yield running


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr(upstream, "WAIT_SECONDS", 0.2)
    monkeypatch.setattr(finishing, "QUIET_SECONDS", 0)
    monkeypatch.setattr(finishing, "GRACE_SECONDS", 0)
    monkeypatch.setattr(import_status, "READY_SECONDS", float("inf"))


async def without_proxies(_):
    await trio.lowlevel.checkpoint()


@asynccontextmanager
async def importing(pair):
    async with followed(pair.old, pair.source, pair.new, ("shop",)) as scene:
        scene.cluster = dataclasses.replace(scene.cluster, wait_closed=without_proxies)
        yield scene


async def finish(scene, **options):
    said = []
    await finishing.finish(scene.cluster, ignore_comparison=True, say=said.append, **options)
    return "\n".join(said)


async def test_finish_behind_a_replica_refuses_until_that_has_all_or_is_given_up(pair):
    async def until_lag(words):
        async def is_shown():
            reasons = (await upstream.own_lag(pair.source)).reasons
            return words in " ".join(reasons) if words else not reasons

        await until(is_shown, words)

    with source_server("--server-id=3", "--gtid-domain-id=3") as primary:
        primary.execute("GRANT REPLICATION SLAVE ON *.* TO copier IDENTIFIED BY 'c'", "RESET MASTER")
        async with importing(pair) as scene:
            await scene.on_source(
                f"CHANGE MASTER 'a' TO MASTER_HOST='127.0.0.1', MASTER_PORT={primary.port}, "
                "MASTER_USER='copier', MASTER_PASSWORD='c', MASTER_USE_GTID=slave_pos, MASTER_SSL=0",
                "START SLAVE 'a'",
            )
            primary.execute("CREATE DATABASE shop", "CREATE TABLE shop.t (id INT KEY)", "FLUSH BINARY LOGS")
            await until(
                lambda: pair.new.execute("SELECT 1 FROM information_schema.tables WHERE table_name = 't'")
            )
            await scene.until(lambda state: state.comparison and state.comparison.ended_at)
            await until_lag("GRANT SLAVE MONITOR")
            await scene.on_source("STOP SLAVE 'a'")
            assert "GRANT SLAVE MONITOR" in (await upstream.own_lag(pair.source)).notes[0]
            await scene.on_source(f"GRANT SLAVE MONITOR ON *.* TO {USER}")
            await until_lag("has stopped applying")
            await scene.on_source("CHANGE MASTER 'a' TO MASTER_DELAY=3600", "START SLAVE 'a'")
            await until_lag("")
            primary.execute("INSERT INTO shop.t VALUES (1)")
            await until_lag("a delay of 3600 s")
            async with await pair.old.connect() as report:
                await scene.on_source("STOP SLAVE 'a'", "CHANGE MASTER 'a' TO MASTER_DELAY=0")
                await report.query("LOCK TABLES shop.t READ")
                await scene.on_source("START SLAVE 'a'")
                primary.execute("INSERT INTO shop.t VALUES (2)")
                primary.execute("SET gtid_domain_id = 4", "CREATE DATABASE overtaking")
                await until(lambda: pair.old.execute("SHOW DATABASES LIKE 'overtaking'"))
                with pytest.raises(CommandError) as refusal:
                    await import_status.show_status(scene.cluster, None)
                assert "--ignore-source-lag" in refusal.value.next_step
                with pytest.raises(ImportFailed, match="has not applied all"):
                    await finish(scene)
            await until_lag("")
            primary.kill9()
            await until_lag("is not connected")
            with pytest.raises(ImportFailed, match="--ignore-source-lag"):
                await finish(scene)
            assert "is not connected" in await finish(scene, ignore_source_lag=True)
    assert pair.new.execute("SELECT * FROM shop.t") == ((1,), (2,))
    pair.old.execute("STOP SLAVE 'a'", "RESET SLAVE 'a' ALL")


async def test_finish_after_a_change_of_time_zone_or_sql_mode_refuses_until_its_remedy_is_applied(pair):
    async with importing(pair) as scene:
        await scene.on_source("CREATE DATABASE shop")
        try:
            pair.old.execute("SET GLOBAL time_zone = '+05:45'")
            pair.new.execute("SET GLOBAL sql_mode = 'ANSI_QUOTES'")
            with pytest.raises(ImportFailed) as refusal:
                await finish(scene)
            assert (await scene.cluster.state()).plan.phase is Phase.FOLLOWING
            remedies = re.findall(r"SET GLOBAL .*", str(refusal.value))
            assert [each.split()[2] for each in remedies] == ["sql_mode", "time_zone"]
            pair.new.execute(*remedies)
            assert "clients can write" in await finish(scene)
        finally:
            for server in (pair.old, pair.new):
                server.execute("SET GLOBAL time_zone = DEFAULT, GLOBAL sql_mode = DEFAULT")


@pytest.mark.parametrize(
    ("step", "fault", "phase"),
    [
        ("refresh_accounts", "kill9", Phase.FOLLOWING),
        ("advance_sequences", "pause", Phase.OPENING),
        ("copy_events", "kill9", Phase.FINISHED),
    ],
)
async def test_finish_that_loses_its_source_ends_and_can_go_on_without(
    pair, monkeypatch, capsys, step, fault, phase
):
    real = getattr(finishing, step)

    async def after_fault(*arguments, **options):
        if (await scene.cluster.state()).plan.phase is phase:
            monkeypatch.setattr(finishing, "LOST_SECONDS", 0.2)
            getattr(pair.old, fault)()
        return await real(*arguments, **options)

    async with importing(pair) as scene:
        await scene.on_source(
            "CREATE DATABASE shop",
            "CREATE SEQUENCE shop.s",
            "CREATE EVENT shop.e ON SCHEDULE EVERY 1 DAY DO DO 1",
        )
        await scene.stop_or_end()
        async with await pair.source.connect() as source:
            await copy_events(source, pair.target, ["shop"], enable=False)
        monkeypatch.setattr(finishing, step, after_fault)
        with pytest.raises(SourceUnavailable, match="--without-source"):
            await finish(scene)
        pair.old.kill9()
        plan = await import_status.show_losses(scene.cluster)
        await finish_without_source(scene.cluster, plan, print)
        state = await scene.cluster.state()
    pair.old.start()
    said = capsys.readouterr().out
    assert plan.phase is phase
    assert ("anything after bin." in said) == (phase is Phase.FOLLOWING)
    assert ("SETVAL(`shop`.`s`" in said) == (not state.plan.way_back) == phase.is_closed
    assert (state.plan.phase, state.plan.sealed, state.applied) == (Phase.FINISHED, b"", None)
    assert state.events.statuses == {"`shop`.`e`": "ENABLED"}
