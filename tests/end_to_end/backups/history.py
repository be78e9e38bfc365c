"""A generated history of rows, DDL and faults runs on a cluster with backups, and on a plain MariaDB."""

import math
import time
from functools import partial

from tests.support.cluster.backups import planned, wait_backup
from tests.support.cluster.commands import config_of, wolfscale
from tests.support.contents import contents
from tests.support.waiting import until
from wolfscale.backup.node import uploads
from wolfscale.backup.store.catalog import first_second
from wolfscale.backup.store.clusters import cluster_directories, read_catalog
from wolfscale.backup.store.names import backup_of, log_file, term_marks
from wolfscale.backup.times import shown_time
from wolfscale.cli.common.exits import Exit

KINDS = (
    *("ENGINE=InnoDB", "ROW_FORMAT=COMPRESSED", "PAGE_COMPRESSED=1", "PARTITION BY HASH (id) PARTITIONS 3"),
    *("ENGINE=Aria", "ENGINE=MyISAM"),
)
ROWS = 3000
_IN_DATABASE = ("CREATE DATABASE IF NOT EXISTS app COLLATE utf8mb4_bin", "USE app")


def with_retention_from(file):
    """Make a node keep all that follows the time in a file, and give up no differential backup."""
    schedule = uploads.Schedule

    def patched(**fields):
        return schedule(**fields | {"keep": time.time() - float(file.read_text()), "largest_share": 1e9})

    uploads.Schedule = patched


async def of_application(run_on):
    return {label: value for label, value in (await contents(run_on)).items() if "`app`" in label}


class History:
    """Each step ends before a whole second, for which `moments` has the data of the plain server."""

    def __init__(self, cluster, plain, store, retention, chance):
        self.moments = {}
        self.taken = {}
        """Each backup that was asked for has the data of this moment."""
        self._cluster, self._plain, self._store, self._chance = cluster, plain, store, chance
        self._retention = retention
        self._tables, self._number = [], 0
        self._damaged = set()

    @property
    def _directory(self):
        [directory] = cluster_directories(self._store)
        return directory

    @property
    def catalog(self):
        return read_catalog(self._directory)

    async def step(self, name):
        print(name)
        await getattr(self, name)()
        second = math.floor(time.time()) + 1
        self.moments[second] = await of_application(self._on_plain)
        await until(lambda: time.time() > second)

    async def _on_plain(self, statements):
        return [self._plain.execute(each) for each in statements]

    async def _execute(self, *statements):
        print(*statements, sep="\n")
        self._plain.execute(*_IN_DATABASE, *statements)
        await self._cluster.on_writable([*_IN_DATABASE, *statements])

    def _new_name(self):
        self._number += 1
        return f"t{self._number}"

    def _insert(self, table):
        self._number += 1
        rows = f"seq_{self._number * ROWS}_to_{(self._number + 1) * ROWS - 1}"
        return f"INSERT INTO {table} (id, n, text) SELECT seq, seq % 7, SHA2(seq, 512) FROM {rows}"

    async def create(self):
        for kind in KINDS if not self._tables else [self._chance.choice(KINDS)]:
            self._tables.append(table := self._new_name())
            columns = "id INT PRIMARY KEY, n INT, text VARCHAR(200), KEY (n)"
            await self._execute(f"CREATE TABLE {table} ({columns}) {kind}", self._insert(table))

    async def rows(self):
        for table in self._chance.sample(self._tables, 3):
            some = f"WHERE CRC32(id) % 500 = {self._chance.randrange(500)}"
            changes = (
                f"UPDATE {table} SET n = n + 1 {some}",
                f"DELETE FROM {table} {some}",
                self._insert(table),
            )
            await self._execute(self._chance.choice(changes))

    async def ddl(self):
        (a, b), new = self._chance.sample(self._tables, 2), self._new_name()
        await self._execute(
            self._chance.choice(
                (
                    f"RENAME TABLE {a} TO {new}, {b} TO {a}, {new} TO {b}",
                    f"CREATE OR REPLACE TABLE {a} LIKE {b}",
                    f"ALTER TABLE {a} FORCE",
                    f"ALTER TABLE {a} ADD {new} INT DEFAULT 5, ADD KEY ({new})",
                    f"TRUNCATE {a}",
                )
            ),
            f"RENAME TABLE {b} TO {new}",
        )
        self._tables[self._tables.index(b)] = new

    async def restart(self):
        """A clean stop writes all changes into the pages."""
        await self._cluster.terminate_together(self._cluster.numbers)
        for number in self._cluster.numbers:
            self._cluster.launch(number)
        await self._cluster.wait_serving()
        await self._cluster.wait_writable()

    async def other_uploader(self):
        name = (await self.status()).keeper
        number = int(name.removeprefix("node-"))
        self._cluster.kill(number)
        await wait_backup(
            self._cluster, self._cluster.followers(number)[0], lambda seen: seen.keeper not in ("", name)
        )
        self._cluster.launch(number)
        await self._cluster.wait_serving()
        await self._cluster.wait_writable()

    async def back_up(self, *options):
        number = self._chance.choice(self._cluster.numbers)
        code, told, words = await wolfscale("backup", "now", *options, *config_of(self._cluster, number))
        print(told.decode(), end="")
        assert code == Exit.OK, words
        self.taken[told.split()[0].decode()] = await of_application(self._on_plain)

    async def full(self):
        await self.back_up("--full")

    async def expiry(self):
        """The retention begins at a recent moment for one backup, with which the uploader tidies up."""
        before, start = await self.status(), self._chance.choice([*self.moments][-6:])
        self._keep_from(start)
        await self.back_up()
        await self.back_up()
        self._keep_from(0)
        await self.back_up()  # the uploader has ended the expiry, and has the long retention again
        assert (await self.status()).restorable_from <= max(start, before.restorable_from)
        catalog = self.catalog
        assert sum(first_second(each) < start - 2 for each in catalog.backups if catalog.has_log(each)) <= 1

    def _keep_from(self, start):
        (draft := self._retention.with_suffix(".new")).write_text(str(start))
        draft.rename(self._retention)

    def _some_file(self, *directories):
        wanted = self._chance.choice(directories)
        return self._chance.choice(sorted(name for name in self.catalog.sizes if name.startswith(wanted)))

    async def loss(self):
        await self.status()
        print(name := self._some_file("backups/", "backups/", "manifests/", "log/", "term-"))
        self._directory.delete([name])
        await self.status()

    async def damage(self):
        """Nobody can know of a changed byte until a drill reads it, but no restore may give wrong data."""
        await self.status()
        print(name := self._some_file("backups/", "backups/", "log/"))
        catalog, copy = self.catalog, self._retention.parent / "copy"
        self._directory.get([name], copy, size=0)
        data = bytearray((copy / name).read_bytes())
        data[self._chance.randrange(len(data))] ^= 0x55
        self._directory.put_bytes(bytes(data), name)
        (copy / name).unlink()
        file = log_file(name)
        readers = [
            each
            for each in catalog.backups
            if (file in catalog.log_after(each.last) and catalog.has_log(each))
            or (name[-1].isdigit() and backup_of(name) in (each.name, each.base))
        ]
        if readers:
            self._damaged.add(backup_of(name))
            options = ("--backup", readers[-1].name, "--no-compare", "--buffer-pool-mb", "32")
            began = int(time.time())
            place = ("--directory", str(self._cluster.plan.directory), *config_of(self._cluster, 1))
            code, _, words = await wolfscale("backup", "drill", *options, *place)
            print(words)
            if code != Exit.OK:  # some bytes of a compressed file make no difference
                await self.status(lambda seen: seen.failed_drill and seen.failed_drill.at >= began)

    async def status(self, holds=lambda _: True):
        """Return the status once it reaches the present, and begins where the store does."""
        now = time.time()

        def is_settled(seen):
            if not (seen.keeper and (seen.restorable_to or 0) > now and not seen.problem and holds(seen)):
                return False
            catalog = self.catalog
            spans = catalog.spans()
            return term_marks(catalog.sizes) and len(spans) == 1 and spans[0].times[0] == seen.restorable_from

        return await wait_backup(self._cluster, 1, is_settled)

    async def check(self, count):
        """Restore some moments, of which one follows each backup; and each backup that has no log."""
        status, catalog, chance = await self.status(), self.catalog, self._chance
        suspect = {t for t in self.moments for each in status.suspect if each.first <= t <= each.last}
        promised = [t for t in self.moments if t >= status.restorable_from and t not in suspect]
        firsts = {next((t for t in promised if t >= first_second(each)), None) for each in catalog.backups}
        for second in chance.sample(sorted(firsts - {None}), min(count, len(firsts - {None}))):
            found = await self._restored("--until", shown_time(second))
            assert found == self.moments[second], (second, found, self.moments[second])
        for second in chance.sample(sorted(suspect), min(2, len(suspect))):
            found = await self._restored("--until", shown_time(second))
            assert found in (Exit.FAILED, Exit.INEXACT, self.moments[second]), second
        for second in [t for t in self.moments if t < status.restorable_from][-2:]:
            assert await self._restored("--until", shown_time(second)) == Exit.FAILED, second
        for backup in catalog.backups:
            if backup.name in self.taken and not catalog.has_log(backup):
                is_damaged = backup.name in self._damaged
                found = await self._restored("--backup", backup.name)
                assert found == (Exit.FAILED if is_damaged else self.taken[backup.name]), backup.name

    async def _restored(self, *options):
        """Return the restored data, or the exit code of a restore that has not succeeded."""
        config = {"rclone_config": str(self._store.config)} if self._store.config else {}
        async with planned(1, {"backup": config}) as restored:
            code, _, words = await wolfscale("restore", self._store.target, *options, *config_of(restored, 1))
            print(options, code, words)
            if code != Exit.OK:
                return code
            restored.launch(1, bootstrap=True)
            await restored.wait_writable()
            return await of_application(partial(restored.run_on, 1))
