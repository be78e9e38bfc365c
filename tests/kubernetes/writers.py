"""Writers insert rows through the clients' Service, and check that no acknowledged row is lost."""

import itertools
import random
import threading
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pymysql

from tests.kubernetes.control_plane import wait_for
from tests.kubernetes.release import Release

_WRITERS = 3
_PAUSE_SECONDS = 0.05
_ROWS_PER_CONNECTION = 200


class Writers:
    """The writers record their acknowledged rows, their errors, and whether the Service was ever empty."""

    def __init__(self, release: Release) -> None:
        self.acknowledged: dict[str, float] = {}
        self.errors: list[int] = []
        self.found_no_endpoint = False
        self.stopping = threading.Event()
        self._release = release

    def write(self) -> None:
        """Insert rows until told to stop, and connect again after each error."""
        while not self.stopping.wait(_PAUSE_SECONDS):
            if endpoints := list(self._release.endpoints().values()):
                try:
                    self._write_through(random.choice(endpoints))
                except pymysql.MySQLError as error:
                    self.errors.append(error.args[0])
            else:
                self.found_no_endpoint = True

    def _write_through(self, address: tuple[str, int]) -> None:
        with self._release.connect(address) as connection, connection.cursor() as cursor:
            for _ in range(_ROWS_PER_CONNECTION):
                if self.stopping.wait(_PAUSE_SECONDS):
                    return
                key = uuid.uuid4().hex
                cursor.execute("INSERT INTO written VALUES (%s)", (key,))
                self.acknowledged[key] = time.monotonic()

    def wait_progress(self) -> None:
        """Wait until some more rows are acknowledged."""
        wanted = len(self.acknowledged) + 20
        wait_for(lambda: len(self.acknowledged) >= wanted, "acknowledged writes")


def rows(release: Release, name: str) -> set[str]:
    """Return the writers' rows that a pod shows."""
    return {key for (key,) in release.query(name, "SELECT id FROM written")}


@contextmanager
def writing(release: Release) -> Iterator[Writers]:
    """Write during the block; afterwards all servers must be identical and have every acknowledged row."""
    release.query(release.names[0], "CREATE TABLE IF NOT EXISTS written (id CHAR(32) PRIMARY KEY)")
    writers = Writers(release)
    with ThreadPoolExecutor(_WRITERS) as threads:
        tasks = [threads.submit(writers.write) for _ in range(_WRITERS)]
        try:
            writers.wait_progress()
            yield writers
            release.wait_ready()
            writers.wait_progress()
        finally:
            writers.stopping.set()
    for task in tasks:
        task.result()
    pause = max(after - before for before, after in itertools.pairwise(sorted(writers.acknowledged.values())))
    print(f"{len(writers.acknowledged)} rows, longest pause {pause:.1f} s, errors {set(writers.errors)}")
    for name in release.names:
        wait_for(lambda name=name: rows(release, name) >= writers.acknowledged.keys(), f"the rows at {name}")
    release.pod(release.names[0]).execute("wolfscale", "verify")
    assert release.members() == release.names
