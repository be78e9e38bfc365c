"""Any number of first pieces can be followed without the others."""

from hypothesis import given
from hypothesis import strategies as st

from wolfscale.importing.copy.pieces import pieces_of

TABLES = st.integers(0, 9)


@given(st.dictionaries(TABLES, st.integers(0, 50)), st.dictionaries(TABLES, st.sets(TABLES, max_size=2)))
def test_each_table_comes_once_and_never_before_its_parents(sizes, parents):
    seen = []
    for piece in pieces_of(sizes, parents, 40):
        seen += piece
        assert {parent for table in piece for parent in parents.get(table, ()) if parent in sizes} <= {*seen}
    assert sorted(seen) == sorted(sizes)


def test_large_table_shares_its_piece_only_with_its_cycle():
    sizes = {"cache": 1, "users": 2, "orders": 99, "team": 1, "member": 99}
    parents = {"orders": {"users"}, "team": {"member"}, "member": {"team"}}
    assert pieces_of(sizes, parents, 40) == [["cache", "users"], ["team", "member"], ["orders"]]
