"""This module has the wording that messages of all packages share."""

import datetime


def counted(number: int, noun: str, plural: str = "") -> str:
    """Return a number with its noun, such as "1 row" or "2 rows".

    Args:
        number: how many there are.
        noun: the singular, which may be followed by a verb if `plural` is given: "table differs".
        plural: the form for any number but 1, unless that is `noun` with an "s".
    """
    return f"{number} {noun if number == 1 else plural or f'{noun}s'}"


def shown_time(seconds: float) -> str:
    """Format a Unix time for people to read, in UTC so that it is the same on every machine."""
    return f"{datetime.datetime.fromtimestamp(seconds, datetime.UTC):%Y-%m-%d %H:%M} UTC"
