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


@pytest.mark.usefixtures("enter_zone")
@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("04:55", "2027-01-04 04:55"),
        (" 4:55:07", "2027-01-04 04:55:07"),
        ("05:30", "2027-01-04 05:30"),
        ("23:10", "2027-01-03 23:10"),
        ("Yesterday 04:55", "2027-01-03 04:55"),
        ("today 23:10", "2027-01-04 23:10"),
        ("03:55z", "2027-01-04 04:55"),
        ("10 minutes ago", "2027-01-04 04:50"),
        ("An  hour ago", "2027-01-04 04:00"),
        ("2d ago", "2027-01-02 05:00"),
    ],
)
def test_time_may_be_typed_as_people_do(monkeypatch, text, meant):
    now = parse_time("2027-01-04 05:00").timestamp()
    monkeypatch.setattr(time, "time", lambda: now)
    assert parse_time(text).timestamp() == parse_time(meant).timestamp()


@pytest.mark.parametrize("text", ["25:00", "4:5", "10 minutes", "3 months ago", "-1 hour ago", ""])
def test_other_text_is_no_time(text):
    assert parse_time(text) is None
