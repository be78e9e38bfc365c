"""Whatever has happened to data and store, each time that status promises is restored, and no other."""

from functools import partial

import pytest

from tests.end_to_end.backups.history import History, with_retention_from
from tests.support.cluster.backups import backing_up, planned
from tests.support.mariadb import ScratchMariaDB
from tests.support.object_store import ENVIRONMENT, TARGET, ObjectStore
from tests.support.requirements import Requirement
from tests.support.seeds import CHAOS, chance_from
from wolfscale.backup.store.rclone import Remote

pytestmark = pytest.mark.cluster

CHANGES = ("rows", "rows", "ddl", "ddl", "create")
EVENTS = ("restart", "other_uploader", "full", "expiry", "loss", "damage")
ROUNDS = 3 if CHAOS else 1
RESTORES = 5
"""Each round has each event once, and then at most so many restores of promised times."""


async def test_promised_times_of_a_directory_have_the_data_of_a_plain_server(tmp_path):
    (tmp_path / "store").mkdir()
    await run_history(Remote(target=str(tmp_path / "store")), 1, tmp_path)


@pytest.mark.requires(Requirement.S3_SERVER)
async def test_promised_times_of_a_bucket_have_the_data_of_a_plain_server(tmp_path, monkeypatch, request):
    for name, value in ENVIRONMENT.items():
        monkeypatch.setenv(name, value)
    server = ObjectStore(tmp_path)
    request.addfinalizer(server.kill)
    await server.start()
    await run_history(Remote(target=TARGET, config=server.config), 2, tmp_path)


async def run_history(store, seed, tmp_path):
    chance, retention = chance_from(seed), tmp_path / "retention"
    retention.write_text("0")
    more = {"rclone_config": str(store.config)} if store.config else {}
    async with (
        ScratchMariaDB() as plain,
        planned(3, backing_up(store.target, keep_months=1, **more)) as cluster,
    ):
        cluster.patch = partial(with_retention_from, retention)
        await cluster.start()
        history = History(cluster, plain, store, retention, chance)
        for name in ("create", "restart", "full"):
            await history.step(name)
        has_differential = False
        for _ in range(ROUNDS):
            for event in chance.sample(EVENTS, len(EVENTS)):
                for name in (chance.choice(CHANGES), event, chance.choice(CHANGES), "back_up"):
                    await history.step(name)
            has_differential |= any(each.base for each in history.catalog.backups)
            await history.check(RESTORES)
        assert has_differential
