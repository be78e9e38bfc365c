"""A node names a few deadly statements for a while."""

from wolfscale.common.reports.deadly_statements import RECENT_SECONDS, DeadlyStatement, DeadlyStatements


def test_only_the_newest_are_named_shortly_and_for_a_while():
    now = 0.0
    statements = DeadlyStatements(lambda: now)
    for digest in "abcad":
        now += 1
        statements.note(DeadlyStatement(digest=digest, text="x" * 1000, user="app"))
    assert [(each.digest, len(each.text)) for each in statements.recent] == [(each, 204) for each in "cad"]
    now += RECENT_SECONDS - 0.5
    assert [each.digest for each in statements.recent] == ["d"]
