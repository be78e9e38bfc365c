"""The table of statements shows the longest call, whether it has ended or still runs."""

from operator import attrgetter

import pytest

from tests.dashboard.page_inspection import overflow
from wolfscale.common.reports.statements import StatementReport
from wolfscale.proxy.cluster.statement_rows import statement_rows
from wolfscale.proxy.cluster.statement_totals import Entry, Running, Totals

pytestmark = pytest.mark.browser


def ended(text, durations):
    entry = Entry(digest=text, text=text, user="app", totals=Totals())
    for seconds in durations:
        entry.totals.count(seconds, 1, 0)
    return entry


async def report(order, limit, user):
    records = [
        *(ended(f"SELECT busy_{number}", [0.2] * 100) for number in range(8)),
        ended("SELECT once_slow", [0.09] * 40 + [8]),
        Running(digest="r", text="DO SLEEP(?)", user="app", schema="shop", calls=2, seconds=3, load=0.1),
    ]
    rows = sorted(statement_rows(records, user, 0), key=attrgetter(order.value), reverse=True)
    return StatementReport(statements=rows[:limit], missing=[], running_missing=["node-3"])


async def first_row_by(page, field, text):
    await page.evaluate(f"document.querySelector('#digests [data-field={field}] button').click()")
    await page.wait_until(f"document.querySelector('#digests tbody code').innerText === '{text}'")
    return await page.evaluate(
        "Object.fromEntries(Array.from(document.querySelectorAll('#digests tbody tr:first-child td'),"
        "(cell) => [cell.dataset.label, cell.textContent]))"
    )


@pytest.mark.parametrize("width", [360, 920])
async def test_slow_call_is_found_by_sorting(chromium, node, width):
    node.statements = report
    async with node.served(), chromium.open_page(width=width) as page:
        await page.goto(node.url)
        await page.wait_until("document.querySelector('#digests tbody code') !== null")
        slow = await first_row_by(page, "max_seconds", "SELECT once_slow")
        assert (slow["Calls"], slow["Longest"]) == ("41", "8 s")
        running = await first_row_by(page, "running_seconds", "DO SLEEP(?)")
        assert (running["Calls"], running["Longest"], running["Running for"]) == ("0", "3 s", "3 s")
        assert running["95th percentile"] == slow["Running for"] == "\N{EN DASH}"
        assert "in shop; 2 calls still run" in await page.text("#digests tbody tr")
        assert "still run through node-3 are missing" in await page.text("#digests-note")
        assert await overflow(page) == []
