"""The audit trail's lines appear at every log level, and no refusal goes uncounted."""

import io
import json
import logging

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.waiting import until_blocking
from wolfscale.common import logs
from wolfscale.common.logs import audit


@pytest.fixture(autouse=True)
def restored_logging():
    root = logging.getLogger()
    handlers, level = list(root.handlers), root.level
    yield
    root.handlers[:] = handlers
    root.setLevel(level)


def logged_lines():
    output = io.StringIO()
    logs.configure(format=logs.LogFormat.JSON, level=logging.ERROR, stream=output)
    return lambda: [json.loads(line) for line in output.getvalue().splitlines()]


def test_action_at_the_level_error_is_logged_where_other_events_are_not():
    lines = logged_lines()
    logs.logger("wolfscale.other").warning("something else")
    audit.action("switchover", who="root", origin="10.0.0.1", to="db2")
    assert [(line["event"], line["who"], line["origin"], line["to"]) for line in lines()] == [
        ("switchover", "root", "10.0.0.1", "db2")
    ]


@given(st.lists(st.tuples(st.integers(1, 1_200), st.integers(1, 2)) | st.just((1, 100)), max_size=3))
def test_refusals_of_any_flood_are_each_logged_or_counted_in_a_bounded_number_of_lines(floods):
    lines, refusals = logged_lines(), audit.Refusals(seconds=5)
    for sources, each in floods:
        for number in range(sources * each):
            refusals.record("refused", who=f"user{number % sources}", origin="10.0.0.1")
    refusals.flush()
    assert sum(line.get("count", 1) for line in lines()) == sum(sources * each for sources, each in floods)
    assert len(lines()) <= 2 * audit.LINES_FOR_ALL + 1


def test_flood_of_one_account_hides_no_other_and_is_counted_without_a_further_refusal():
    lines, refusals = logged_lines(), audit.Refusals(seconds=1)
    for _ in range(500):
        refusals.record("refused", who="noisy", origin="10.0.0.1")
    refusals.record("refused", who="quiet", origin="10.0.0.2")
    until_blocking(lambda: any(line["event"] == audit.FLOOD for line in lines()))
    assert [line["event"] for line in lines() if line["who"] == "quiet"] == ["refused"]
    assert sum(line.get("count", 1) for line in lines() if line["who"] == "noisy") == 500
