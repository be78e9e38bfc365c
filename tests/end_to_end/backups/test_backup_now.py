"""`wolfscale backup now` takes differential and full backups, which the other commands read."""

import pytest

from tests.support.cluster.backups import backing_up, planned, wait_backup, wait_uploaded
from tests.support.cluster.commands import config_of, run, wolfscale
from wolfscale.backup.store.clusters import cluster_directories, read_catalog
from wolfscale.backup.store.names import hashes_name
from wolfscale.backup.store.rclone import Remote
from wolfscale.cli.common.exits import Exit

pytestmark = pytest.mark.cluster

NOISE = "CREATE TABLE {} (id INT PRIMARY KEY) SELECT seq id, RANDOM_BYTES(1000) noise FROM seq_1_to_{}"
SUM = "SELECT SUM(CRC32(noise)) FROM {}"


def catalog_of(store):
    [directory] = cluster_directories(Remote(target=str(store)))
    return read_catalog(directory)


async def succeeds(cluster, *arguments):
    code, told, words = await wolfscale(*arguments, *config_of(cluster, 1))
    assert code == Exit.OK, words
    return told.decode()


async def back_up(cluster, store, *options):
    told = await succeeds(cluster, "backup", "now", *options)
    newest = catalog_of(store).backups[-1]
    assert told.startswith(
        f"{newest.name} is restorable: a {'differential' if newest.base else 'full'} backup"
    )
    return newest


async def with_settled_table(cluster):
    await cluster.start()
    await run(cluster, 1, [NOISE.format("a", 20_000)])
    await cluster.terminate(1)  # the rows go from the redo log into the pages
    cluster.launch(1)
    await cluster.wait_writable()


def damage(store, name):
    [path] = store.glob(f"*/{name}")
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


async def test_differential_backup_is_small_and_is_restored(tmp_path):
    async with planned(1, backing_up(str(tmp_path))) as cluster:
        await with_settled_table(cluster)
        full = await back_up(cluster, tmp_path, "--full")
        await run(cluster, 1, ["UPDATE a SET noise = 'new' WHERE id % 1000 = 0", "RENAME TABLE a TO b"])
        later = await back_up(cluster, tmp_path)
        assert (later.base, later.stored_bytes < full.stored_bytes / 10) == (full.name, True)
        assert f"differential on {full.name}" in await succeeds(cluster, "backup", "list")
        assert f"{full.name}, whole" in await succeeds(cluster, "backup", "verify", str(tmp_path))
        place = ("--directory", str(cluster.plan.directory), "--buffer-pool-mb", "32")
        await succeeds(cluster, "restore-tables", "demo.b", "--into", "earlier", *place)
        live, restored = await run(cluster, 1, [SUM.format("b"), SUM.format("earlier.b")])
        assert live == restored


async def test_backup_is_full_if_much_has_changed_or_its_base_is_damaged(tmp_path):
    async with planned(1, backing_up(str(tmp_path))) as cluster:
        await with_settled_table(cluster)
        await back_up(cluster, tmp_path, "--full")
        await run(cluster, 1, [NOISE.format("b", 15_000)])
        base = await back_up(cluster, tmp_path)
        assert not base.base
        assert "too much has changed" in cluster.log_tail(1, 1000)

        await cluster.terminate(1)
        damage(tmp_path, hashes_name(base.name))
        cluster.launch(1)
        await cluster.wait_writable()
        base = await back_up(cluster, tmp_path)
        assert not base.base
        assert (await back_up(cluster, tmp_path)).base == base.name
        catalog = catalog_of(tmp_path)
        parts = {name for each in catalog.backups for name in each.part_names}
        assert {name for name in catalog.sizes if name.endswith(".000001")} == parts

        damage(tmp_path, base.part_names[0])
        place = ("--directory", str(cluster.plan.directory), *config_of(cluster, 1))
        for command in ("verify", "drill"):
            code, _, words = await wolfscale("backup", command, str(tmp_path), *place)
            assert (code, f"{base.name} is damaged" in words) == (Exit.FAILED, True), words
        await wait_backup(cluster, 1, lambda seen: seen.backup_at > catalog.backups[-1].ended_at)
        assert not catalog_of(tmp_path).backups[-1].base
        await succeeds(cluster, "backup", "drill", *place[:2], "--buffer-pool-mb", "32")


async def test_store_that_is_emptied_gets_a_backup_and_one_that_is_gone_fails_the_command(tmp_path):
    (store := tmp_path / "store").mkdir()
    async with planned(1, backing_up(str(store))) as cluster:
        await cluster.start()
        await wait_uploaded(cluster, 1)
        store.rename(tmp_path / "away")
        code, _, words = await wolfscale("backup", "now", *config_of(cluster, 1))
        assert (code, f"the directory {store} does not exist" in words) == (Exit.FAILED, True), words
        (tmp_path / "away").rename(store)
        before = await wait_uploaded(cluster, 1)
        next(store.iterdir()).rename(tmp_path / "gone")
        after = await wait_backup(cluster, 1, lambda seen: (seen.restorable_from or 0) > before.restorable_to)
        assert [each.ended_at for each in catalog_of(store).backups] == [after.backup_at]


async def test_cluster_without_a_target_says_so(cluster):
    code, _, words = await wolfscale("backup", "now", *config_of(cluster, 1))
    assert (code, "set target in [backup]" in words) == (Exit.FAILED, True), words
