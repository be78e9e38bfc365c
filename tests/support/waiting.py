"""Tests poll here for what announces itself by no event: a server's state, a file, another process."""

import inspect
import time

import trio

TIMEOUT = 60.0
"""Any event may take so many seconds: a machine that stalls is no failure, an event that never comes is."""

POLL_SECONDS = 0.02


async def until(condition, what=None, *, seconds=TIMEOUT, every=POLL_SECONDS):
    """Call a function, which may be async, until its result is true, and return that result.

    `what` names the event for the failure's message. A function in its place describes the state then.
    """
    with trio.move_on_after(seconds):
        while True:
            found = condition()
            if found := (await found if inspect.isawaitable(found) else found):
                return found
            await trio.sleep(every)
    raise _timed_out(condition, what, seconds)


async def until_equal(ask, expected, **options):
    """Call an async function until it returns the expected value; the options are those of `until`."""
    found = "nothing"

    async def is_equal():
        nonlocal found
        return (found := await ask()) == expected

    await until(is_equal, lambda: f"expected {expected!r}, found {found!r}", **options)


def until_blocking(condition, what=None, *, seconds=TIMEOUT, every=POLL_SECONDS):
    """Do as `until` does, in a thread or a test without trio."""
    deadline = time.monotonic() + seconds
    while not (found := condition()):
        if time.monotonic() > deadline:
            raise _timed_out(condition, what, seconds)
        time.sleep(every)
    return found


def _timed_out(condition, what, seconds):
    told = what() if callable(what) else what or getattr(condition, "__qualname__", condition)
    return AssertionError(f"waited {seconds:.0f} s in vain: {told}")
