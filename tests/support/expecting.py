"""This module waits for one particular result, and names the last one if that never comes."""

from tests.support.waiting import until


async def until_equal(ask, expected, **options):
    """Call an async function until it returns the expected value; the options are those of `until`."""
    found = "nothing"

    async def is_equal():
        nonlocal found
        return (found := await ask()) == expected

    await until(is_equal, lambda: f"expected {expected!r}, found {found!r}", **options)
