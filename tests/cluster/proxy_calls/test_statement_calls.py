"""A report merges what nodes and proxies of both releases have, and says whose running calls it lacks."""

from types import SimpleNamespace

import msgspec
import pytest

from wolfscale.cluster.proxy_calls.statement_calls import StatementCalls
from wolfscale.common.reports.statements import StatementOrder
from wolfscale.proxy.cluster.statement_totals import Entry, Running, Totals, WorkerStatements

ENDED = [Entry(digest="a", text="a", user="app", totals=Totals(calls=41, seconds=12, max_seconds=8))]
RUNNING = [Running(digest="b", text="b", user="app", schema="", seconds=9, load=0.1)]
WORKER = WorkerStatements(entries=ENDED, running=RUNNING)
NODE = {"node": "other.1", "entries": ENDED, "running": RUNNING, "has_all_running": True}
NODE_OF_0_7_0 = {"node": "other.1", "entries": ENDED}


@pytest.mark.parametrize(
    ("worker", "other", "running", "running_missing"),
    [(WORKER, NODE, 2, []), (WORKER, NODE_OF_0_7_0, 1, ["other"]), (ENDED, NODE, 1, ["own"])],
    ids=["one release", "older node", "older proxy"],
)
async def test_report_names_the_nodes_whose_running_calls_it_lacks(worker, other, running, running_missing):
    async def request(_name, **_arguments: object):
        return msgspec.msgpack.encode(worker)

    async def call(*_arguments: object, **_options: object):
        return msgspec.msgpack.encode(other)

    node = SimpleNamespace(
        id="own.1",
        call=call,
        connected=lambda _id: True,
        handle_rpc=lambda _name, _handler: None,
        membership=SimpleNamespace(
            members=[SimpleNamespace(id=id, address=id) for id in ("own.1", "other.1")]
        ),
    )
    calls = StatementCalls(node, [SimpleNamespace(request=request)])
    report = await calls.statements(StatementOrder.MAX_SECONDS, 10, None)
    rows = [(row.text, row.calls, row.max_seconds, row.running) for row in report.statements]
    assert rows == [("b", 0, 9, running), ("a", 82, 8, 0)]
    assert (report.missing, report.running_missing) == ([], running_missing)
    assert ("Calls that still run through" in report.warning) == bool(running_missing)
