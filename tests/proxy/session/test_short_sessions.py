"""A client that connects for one request costs its worker a limited amount of work.

Waits and responses that arrive in pieces add to single requests. So requests are repeated until one stays
within the limit: only a longer path exceeds it always. `pytest -s` shows the counts.
"""

import gc
import mmap
import sys
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType
from unittest.mock import patch

import pytest

import wolfscale
from tests.support.proxy.pair import Cluster, Pair, cluster, rows
from tests.support.waiting import until
from wolfscale.mysql.mariadb_versions import REPORTS_EACH_OPTION
from wolfscale.proxy.backend import pool
from wolfscale.proxy.listener import Listener
from wolfscale.proxy.login import recent_accounts

pytestmark = [
    pytest.mark.mariadb,
    pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"]),
]

READ, WRITE = "SELECT v FROM t WHERE id = 1", "UPDATE t SET v = v WHERE id = 1"
MAX_BYTECODES = 19_000
"""The session's task may run this many of WolfScale's bytecodes, about 15 % above its count."""
MISREPORTED_BYTECODES = 3_600
"""It may run this many more if a login must query the variables that the server misreports."""
REQUESTS = 200
SOURCE = str(Path(wolfscale.__file__).parent)


@pytest.fixture(autouse=True)
def _known_for_long(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(recent_accounts, "KEPT_SECONDS", 600.0)
    monkeypatch.setattr(pool, "LOCAL_SECONDS", 600.0)


async def request(proxy: Cluster, *statements: str) -> weakref.ref[object]:
    """Run a session to its end, and return a reference to its connections, which most of its parts hold."""

    def client() -> weakref.ref[object]:
        with proxy.connect(ssl_disabled=True) as connection:
            for sql in statements:
                rows(connection, sql)
            [session] = proxy.listener._sessions.values()
            return weakref.ref(session.connections)

    connections = await proxy.run(client)
    await until(lambda: not proxy.listener.statistics.sessions)
    return connections


@contextmanager
def counting() -> Iterator[Callable[[], int]]:
    """Count WolfScale's bytecodes in the tasks of sessions."""
    count, is_inside, task = 0, False, Listener._serve_client.__code__

    def step(frame: FrameType, event: str, _argument: object) -> None:
        nonlocal count, is_inside
        count += event == "opcode"
        if event == "return" and frame.f_code is task:
            is_inside = False

    def enter(frame: FrameType, _event: str, _argument: object) -> Callable[..., None] | None:
        nonlocal is_inside
        is_inside |= frame.f_code is task
        if not (is_inside and frame.f_code.co_filename.startswith(SOURCE)):
            return None
        # Python 3.13 reports opcodes only if the frame already has its trace function.
        frame.f_trace, frame.f_trace_lines, frame.f_trace_opcodes = step, False, True
        return step

    before = sys.gettrace()
    sys.settrace(enter)
    try:
        yield lambda: count
    finally:
        sys.settrace(before)


async def test_request_stays_within_its_bytecodes(servers: Pair, leads: bool) -> None:
    limit = MAX_BYTECODES + (0 if REPORTS_EACH_OPTION.is_in(servers.version) else MISREPORTED_BYTECODES)
    async with cluster(servers, leads=leads) as proxy:
        for _ in range(3):
            await request(proxy, READ)  # This fills the pool and the caches.
        for _ in range(REQUESTS):
            with counting() as count:
                await request(proxy, READ)
            print(count(), "of", limit)
            if count() <= limit:
                break
    assert 0 < count() <= limit


async def test_request_maps_no_memory(servers: Pair, leads: bool) -> None:
    async with cluster(servers, leads=leads) as proxy:
        with patch.object(mmap, "mmap", wraps=mmap.mmap) as mapping:
            await request(proxy, READ, WRITE)
    mapping.assert_not_called()


async def test_ended_session_is_freed_without_the_garbage_collector(servers: Pair, leads: bool) -> None:
    async with cluster(servers, leads=leads) as proxy:
        await request(proxy, READ, WRITE)
        gc.disable()
        try:
            connections = await request(proxy, READ, WRITE)
            await until(lambda: connections() is None)
        finally:
            gc.enable()
