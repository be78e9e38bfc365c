"""A side task starts again after an exception, which is logged and reported."""

import itertools
from types import SimpleNamespace

import pytest
import trio

from wolfscale.common.tasks.side_tasks import RECENT_SECONDS, FailedTask, SideTasks
from wolfscale.errors import InvariantError
from wolfscale.replication.comparison.verifier import Background, Verifier

pytestmark = pytest.mark.autojump


async def _raise(error: Exception) -> None:
    raise error


async def _raise_in_nursery(error: Exception) -> None:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_raise, error)


async def test_failing_task_starts_again_ever_later_and_is_reported(caplog: pytest.LogCaptureFixture) -> None:
    tasks, starts = SideTasks(trio.current_time), []

    async def scan() -> None:
        starts.append(trio.current_time())
        if len(starts) <= 8:
            await _raise_in_nursery(KeyError("a row"))

    async with trio.open_nursery() as nursery:
        tasks.start(nursery, "scan", scan)
    assert [later - earlier for earlier, later in itertools.pairwise(starts)] == [1, 2, 4, 8, 16, 32, 60, 60]
    assert tasks.failed == (FailedTask(name="scan", error="KeyError", times=8),)
    assert [record.exc_info[0] for record in caplog.records] == [KeyError] * 8
    await trio.sleep(RECENT_SECONDS)
    assert tasks.failed == ()


@pytest.mark.parametrize("task", [_raise, _raise_in_nursery])
@pytest.mark.parametrize("kind", [InvariantError, OSError])
async def test_broken_invariant_or_declared_error_reaches_the_nursery(task, kind: type[Exception]) -> None:
    tasks = SideTasks()
    with pytest.raises(ExceptionGroup) as raised:
        async with trio.open_nursery() as nursery:
            tasks.start(nursery, "scan", lambda: task(kind()), raises=(OSError,))
    assert raised.group_contains(kind)
    assert tasks.failed == ()


async def test_task_that_fails_while_it_is_cancelled_ends() -> None:
    async def scan() -> None:
        try:
            await trio.sleep_forever()
        finally:
            raise KeyError

    tasks = SideTasks()
    async with trio.open_nursery() as nursery:
        tasks.start(nursery, "scan", scan)
        nursery.cancel_scope.cancel()
    assert [task.times for task in tasks.failed] == [1]


async def test_comparison_that_meets_a_bug_ends_with_an_error_and_the_next_one_runs() -> None:
    panels = SimpleNamespace(
        findings=SimpleNamespace(concerns=dict), is_primary=lambda: True, run=lambda *_: _raise(KeyError())
    )
    verifier = Verifier(panels, Background)
    async with trio.open_nursery() as nursery:
        SideTasks().start(nursery, "comparison", verifier.run, after_failure=verifier.abandon)
        for _ in range(2):
            report = verifier.start(None, 1.0)
            await trio.sleep(10)
            assert not report.running
            assert "failed unexpectedly" in report.error
        nursery.cancel_scope.cancel()
