"""What is waited for: silent while it is short, then shown with what is known of it, and logged."""

import pytest
import trio

from tests.support.waiting import until
from wolfscale.common import logs
from wolfscale.common.logs import LoggedEvent
from wolfscale.replication.mariadb.waits import SHOWN_AFTER_SECONDS, Waits


class Clock:
    now = 100.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def clock() -> Clock:
    return Clock()


def test_wait_shows_only_when_it_is_long_and_no_more_when_it_is_over(clock: Clock) -> None:
    waits = Waits(clock)
    with waits.on("a disk"):
        assert waits.text == ""
        clock.now += SHOWN_AFTER_SECONDS
        assert waits.text == "a disk"
        with waits.on("its controller"):
            assert waits.text == "a disk"
            clock.now += SHOWN_AFTER_SECONDS
            assert waits.text == "its controller"
    assert waits.text == ""


def test_wait_that_was_over_begins_anew(clock: Clock) -> None:
    waits = Waits(clock)
    with waits.on() as wait:
        wait.say("error 1")
        clock.now += SHOWN_AFTER_SECONDS
        wait.say("error 2")
        assert waits.text == "error 2"
        wait.say("")
        assert waits.text == ""
        wait.say("error 1")
        assert waits.text == ""


async def test_long_wait_is_logged_once_with_what_was_looked_at(clock: Clock) -> None:
    waits = Waits(clock)
    events: list[LoggedEvent] = []
    with logs.subscription(events.append), waits.on("a server", lambda: "it says no"):
        clock.now += 30
        async with trio.open_nursery() as nursery:
            nursery.start_soon(waits.watch)
            await until(lambda: events)
            nursery.cancel_scope.cancel()
    assert [(event.text, event.fields["reason"]) for event in events] == [
        ("the node is waiting", "a server: it says no")
    ]
    assert events[0].fields["seconds"] == "30.0"
