"""When a commit counts as overdue."""

from math import inf

import pytest

from wolfscale.histogram import Histogram
from wolfscale.node import pending_commits
from wolfscale.node.pending_commits import PendingCommits


@pytest.mark.parametrize(("usual", "patience"), [(0.001, 0.01), (0.008, 0.032), (3.0, 0.05)])
def test_patience_follows_what_commits_take_within_bounds(monkeypatch, usual, patience):
    pending, now = PendingCommits(Histogram()), [0.0]
    monkeypatch.setattr(pending_commits, "monotonic", lambda: now[0])
    for index in range(1, 201):
        pending.add(index, 1)
        now[0] += usual
        pending.committed(index)
    assert pending.overdue_at == inf
    first = now[0]
    pending.add(201, 1)
    now[0] += usual
    pending.add(202, 1)
    assert pending.overdue_at == pytest.approx(first + patience)
    pending.committed(201)
    assert pending.overdue_at == pytest.approx(first + usual + patience)
