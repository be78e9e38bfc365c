"""Only an exact proof makes a member take itself for replaced."""

import dataclasses

import pytest
from msgspec.structs import replace

from tests.support.reports import FIVE, report
from wolfscale.cluster.sites.left_out import find_replacement
from wolfscale.cluster.sites.survey import Report
from wolfscale.node.membership.replacement import Replacement
from wolfscale.raft.history import TAKEOVER_TOKEN, History, TermStart
from wolfscale.raft.types import Membership


def history(tokens: dict[int, bytes], commit_index: int = 9) -> History:
    """Return the history of a log with one entry in each of these terms."""
    starts = (TermStart(term=term, index=at, token=tokens[term]) for at, term in enumerate(tokens, 1))
    return History(starts=tuple(starts), commit_index=commit_index)


BEFORE = {1: b"first"}
AFTER = {**BEFORE, 10_005: TAKEOVER_TOKEN, 10_006: b"new"}
SURVIVORS = Membership(members=(dataclasses.replace(FIVE.members[-1], id="e.new"),), next_number=22)
OLD = report("a", {1: 1}, 9, 9, history=history(BEFORE))
NEW = report("e", {10_006: 1}, 9, 9, id="e.new", history=history(AFTER), membership=SURVIVORS)
FOUND = Replacement(member="a", term=10_005, by="e", address="e:1")
KNOWING = replace(OLD, id="b", replaced=replace(FOUND, member="b"))

PROOFS = {
    "a survivor": (OLD, NEW),
    "later terms of the old cluster": (replace(OLD, term=7, history=history({**BEFORE, 7: b"old"})), NEW),
    "an old member that knows": (OLD, KNOWING),
}
DOUBTS = {
    "an ordinary peer": (OLD, replace(OLD, id="b")),
    "a restored cluster with the same names": (replace(OLD, history=history({1: b"other"})), NEW),
    "a restored cluster and an old member": (replace(OLD, history=history({1: b"other"})), KNOWING),
    "no tokens": (replace(OLD, history=history({1: b""})), replace(NEW, history=history({**AFTER, 1: b""}))),
    "an emptied node": (replace(OLD, history=History()), NEW),
    "an unfinished takeover": (OLD, replace(NEW, history=history(AFTER, commit_index=1))),
    "a survivor before its restart": (replace(OLD, restarting=True), NEW),
    "a survivor or new member that lacks the entries": (replace(OLD, term=10_005), NEW),
    "a survivor and an old member": (NEW, KNOWING),
    "a removed member's takeover": (replace(OLD, membership=FIVE.without("e")), NEW),
    "a takeover of its own": (
        replace(OLD, term=10_001, history=history({**BEFORE, 10_001: TAKEOVER_TOKEN})),
        NEW,
    ),
}


@pytest.mark.parametrize(("own", "other"), PROOFS.values(), ids=PROOFS)
def test_member_with_a_proof_is_replaced(own: Report, other: Report) -> None:
    assert find_replacement(own, other) == FOUND


@pytest.mark.parametrize(("own", "other"), DOUBTS.values(), ids=DOUBTS)
def test_member_without_a_proof_goes_on(own: Report, other: Report) -> None:
    assert find_replacement(own, other) is None
