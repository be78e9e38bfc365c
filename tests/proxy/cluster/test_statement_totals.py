"""Totals by digest merge exactly, and stay within their memory."""

import math

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from wolfscale.node.peers.rpc import MAX_FRAME_BYTES
from wolfscale.proxy.cluster.statement_rows import statement_rows
from wolfscale.proxy.cluster.statement_totals import (
    MAX_ENTRIES,
    MAX_HEAVY_COMMITS,
    MAX_RUNNING,
    Entry,
    Running,
    StatementTable,
    Totals,
    longest_running,
)
from wolfscale.proxy.execution.statement_meter import MAX_REASON_CHARACTERS
from wolfscale.proxy.sql.digest_text import DigestText


def totals_of(durations, now=0.0):
    totals = Totals()
    for seconds in durations:
        totals.count(seconds, 1, now)
    return totals


@given(st.lists(st.floats(1e-5, 3600), min_size=1), st.integers(0, 20))
def test_percentile_of_merged_totals_is_close_to_the_true_one(durations, cut):
    totals = totals_of(durations[:cut])
    totals.add(totals_of(durations[cut:]))
    true = sorted(durations)[math.ceil(0.95 * len(durations)) - 1]
    assert true <= totals.percentile(0.95) <= 1.19 * true
    assert (totals.calls, totals.max_seconds) == (len(durations), max(durations))


def test_recent_rates_follow_steady_calls_and_fade_after_them():
    totals = Totals()
    for tenth in range(6000):
        totals.count(0.2, 0, tenth / 10)
    assert (totals.calls_per_second(600), totals.load(600)) == pytest.approx((10, 2), rel=0.01)
    assert totals.load(1200) < 0.001


def test_flood_of_digests_evicts_neither_the_heavy_nor_the_busy_and_loses_no_call():
    table = StatementTable(100)

    def call(text, seconds, now):
        table.merge([Entry(digest=text, text=text, user="app", totals=totals_of([seconds], now))])

    call("heavy", 100, 0)
    for number in range(2000):
        call(f"once {number}", 0.01, number)
        call("busy", 0.001, number)
        assert len(table.entries) <= 100
    calls = {row.text: row.calls for row in statement_rows(table.entries.values(), None, 0)}
    assert (calls["heavy"], calls["busy"], sum(calls.values())) == (1, 2000, 4001)
    own = {row.text for row in statement_rows(table.entries.values(), "app", 0)}
    assert calls.keys() - own == {"(other statements)"}


def running(digest, seconds, user="app"):
    return Running(digest=digest, text=digest, user=user, schema="", seconds=seconds, load=0.5)


def test_longest_call_is_found_whether_it_has_ended_or_still_runs():
    ended = [Entry(digest=name, text=name, user="app", totals=totals_of([0.1] * 40 + [8])) for name in "ab"]
    calls = longest_running([running("b", 9), running("b", 2), running("c", 3), running("c", 30, "other")])
    rows = {row.text: row for row in statement_rows([*ended, *calls], "app", 0)}
    figures = {
        text: (row.calls, row.max_seconds, row.running, row.running_seconds) for text, row in rows.items()
    }
    assert figures == {"a": (41, 8, 0, 0), "b": (41, 9, 2, 9), "c": (0, 3, 1, 3)}
    assert rows["b"].load == pytest.approx(rows["a"].load + 1)


def test_of_too_many_running_digests_the_longest_are_reported():
    calls = longest_running(running(str(number), number) for number in range(3 * MAX_RUNNING))
    assert {call.seconds for call in calls} == set(range(2 * MAX_RUNNING, 3 * MAX_RUNNING))


def test_full_table_fits_into_one_response():
    digest = DigestText.of("表" * 5000)
    entry = Entry(
        digest=digest.id,
        text=digest.text,
        user="表" * 128,
        schema="表" * 64,
        server="n" * 80,
        reason="r" * MAX_REASON_CHARACTERS,
        totals=Totals(histogram=dict.fromkeys(range(121), 1 << 30), commits=(1 << 40,) * MAX_HEAVY_COMMITS),
    )
    assert len(msgspec.msgpack.encode(entry)) * (MAX_ENTRIES + MAX_RUNNING) < MAX_FRAME_BYTES
