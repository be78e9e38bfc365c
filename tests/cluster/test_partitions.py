"""Which pairs of members node "a" finds cut apart, from what it and the others hear."""

import pytest

from wolfscale.cluster.partitions import cut_pairs

ROWS = [
    # name, whom each member that "a" hears does not hear, unreachable, one way, pairs
    ("all is well", {"a": "", "b": "", "c": ""}, "", "", []),
    ("a member is down", {"a": "c", "b": "c"}, "c", "", []),
    ("a member hangs", {"a": "c", "b": "c"}, "", "", []),
    ("this node is isolated", {"a": "bc"}, "bc", "", []),
    ("this node is in the middle", {"a": "", "b": "c", "c": "b"}, "", "", ["bc", "cb"]),
    ("this node is at one end", {"a": "c", "b": ""}, "c", "", ["ac", "ca"]),
    ("one cannot dial another", {"a": "", "b": "", "c": "b"}, "", "", ["bc"]),
    ("one cannot dial at all", {"a": "c", "b": "c"}, "", "c", ["ca", "cb"]),
    ("this node cannot dial", {"a": "", "b": "a", "c": "a"}, "bc", "", ["ab", "ac"]),
    ("nobody can dial this node", {"a": "bc"}, "", "bc", ["ba", "ca"]),
    ("a stream leads to no member", {"a": "", "b": "", "c": ""}, "x", "x", []),
]


@pytest.mark.parametrize(
    ("unheard", "unreachable", "one_way", "pairs"), [row[1:] for row in ROWS], ids=[row[0] for row in ROWS]
)
def test_cut_pairs_are_those_whose_members_are_both_up(
    unheard: dict[str, str], unreachable: str, one_way: str, pairs: list[str]
) -> None:
    hears = {
        one: {other: other not in ids for other in "abc" if other != one} for one, ids in unheard.items()
    }
    assert sorted(map("".join, cut_pairs("a", hears, set(unreachable), set(one_way)))) == pairs


def test_member_of_an_old_release_that_names_nobody_makes_no_pair() -> None:
    assert cut_pairs("a", {"a": {"b": True, "c": True}, "b": {}, "c": {}}, set(), set()) == set()
    assert cut_pairs("a", {"a": {"b": True, "c": False}, "b": {}}, {"c"}, set()) == set()
