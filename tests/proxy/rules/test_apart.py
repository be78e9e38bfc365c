"""Work on long SQL waits only behind SQL of about its own length."""

import sys
import threading

import trio

from tests.support.waiting import TIMEOUT
from wolfscale.proxy.rules.apart import apart


async def test_shorter_sql_passes_longer_sql() -> None:
    began, may_end, usual = threading.Event(), threading.Event(), sys.getswitchinterval()

    def long_work() -> None:
        began.set()
        may_end.wait()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(apart, b" " * 100_000, long_work)
        try:
            with trio.fail_after(TIMEOUT):
                await trio.to_thread.run_sync(began.wait, abandon_on_cancel=True)
                assert await apart(b" " * 6000, threading.get_ident) != threading.get_ident()
            assert await apart(b"short", threading.get_ident) == threading.get_ident()
            assert sys.getswitchinterval() < usual
        finally:
            may_end.set()
    assert sys.getswitchinterval() == usual
