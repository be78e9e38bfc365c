"""A user's read-only transactions begin on the leader only for as long as the cause may last."""

from unittest.mock import AsyncMock

import pytest

from tests.support.proxy.fast_path_session import READ, following
from wolfscale.mysql.constants import Capability
from wolfscale.proxy.execution import read_only_transactions
from wolfscale.proxy.execution.read_only_transactions import (
    UNVOUCHED_SECONDS,
    LocalTransactions,
    SnapshotElsewhere,
)
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.state.transaction.states import ReadOnlyOnBoth, Snapshot

BEGIN = b"START TRANSACTION READ ONLY"


@pytest.mark.parametrize(("sql", "returns"), [(READ, True), (b"SELECT f(v) FROM t", False)])
async def test_transactions_return_to_a_node_that_was_only_slow(monkeypatch, sql, returns):
    now = 0.0
    monkeypatch.setattr(read_only_transactions, "monotonic", lambda: now)
    monkeypatch.setattr(Runner, "run_locally", AsyncMock(return_value=True))
    session = following(int(Capability.PROTOCOL_41))
    context, transactions = session.context, LocalTransactions(session.runner)
    context.connections.backends.reading_node = None  # so no name is vouched for
    begin, query = (session.classifier.classify(each, context.settings.mode) for each in (BEGIN, sql))
    assert await transactions.begin(begin, None, BEGIN)
    context.facts.transaction.state = ReadOnlyOnBoth(snapshot=Snapshot.TAKEN, logs_savepoints=True)
    with pytest.raises(SnapshotElsewhere):
        await transactions.run(query, None, sql)
    assert not await transactions.begin(begin, None, BEGIN)
    now += UNVOUCHED_SECONDS
    assert await transactions.begin(begin, None, BEGIN) is returns
