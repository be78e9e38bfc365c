"""A time that a command shows names the same moment on any machine, and one that names none is refused."""

import time

import pytest

from wolfscale.backup.times import AmbiguousTime, parse_time, shown_time


@pytest.fixture
def enter_zone(monkeypatch):
    def enter(zone):
        monkeypatch.setenv("TZ", zone)
        time.tzset()

    enter("CET-1CEST,M3.5.0,M10.5.0/3")
    yield enter
    monkeypatch.undo()
    time.tzset()


def test_shown_time_is_read_as_the_same_moment_in_another_zone(enter_zone):
    seconds = range(1_792_884_600, 1_792_895_000, 1800)
    shown = [*map(shown_time, seconds)]
    assert {each[-6:] for each in shown} == {"+02:00", "+01:00"}
    enter_zone("EST5")
    assert [parse_time(each).timestamp() for each in shown] == [*seconds]


@pytest.mark.usefixtures("enter_zone")
@pytest.mark.parametrize("text", ["2026-10-25 02:30", "2026-03-29 02:30"])
def test_local_time_that_occurs_twice_or_never_is_refused(text):
    with pytest.raises(AmbiguousTime, match=r'write ".*\+0[12]:00" or ".*\+0[12]:00"'):
        parse_time(text)
    assert parse_time(f"{text}+01:00") is not None
