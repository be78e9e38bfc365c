"""Messages put their nouns into the number that is counted."""

from wolfscale.common.reports.wording import counted


def test_counted_noun_is_singular_only_for_one() -> None:
    assert [counted(number, "row") for number in (0, 1, 2)] == ["0 rows", "1 row", "2 rows"]


def test_counted_irregular_plural_is_used_as_given() -> None:
    assert [counted(number, "index is", "indexes are") for number in (1, 2)] == [
        "1 index is",
        "2 indexes are",
    ]
