"""Tests of a takeover and of a move of the votes describe members by these reports."""

import msgspec

from wolfscale.cluster.sites.survey import Report
from wolfscale.raft.history import History, TermStart
from wolfscale.raft.types import Index, Member, Membership, NodeId, Suffrage, Term

FIVE = Membership(
    members=tuple(
        Member(id=NodeId(name), name=name, address=f"{name}:1", number=number, suffrage=Suffrage.VOTER)
        for number, name in enumerate("abcde", 1)
    ),
    next_number=6,
)


def report(name: str, starts: dict[int, int], last_index: int, committed: int, **more: object) -> Report:
    """Return the report of one of `FIVE`, whose terms begin at these indexes."""
    member = FIVE.by_name(name)
    assert member is not None
    terms = tuple(TermStart(term=Term(term), index=Index(at), token=b"") for term, at in starts.items())
    plain = Report(
        id=member.id,
        name=name,
        number=member.number,
        address=member.address,
        term=max(starts),
        membership=FIVE,
        first_index=1,
        last_index=last_index,
        committed=committed,
        history=History(starts=terms),
        state="replica",
        has_data=True,
    )
    return msgspec.structs.replace(plain, **more)
