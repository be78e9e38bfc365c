"""Every row of the tables in docs/routing.md and docs/refused.md holds, and names the proxy's own reason."""

import re

import pytest

from tests.support.paths import ROOT
from tests.support.proxy.fast_path_session import route_on_follower
from wolfscale.proxy.routing import Target
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.statement import Effect
from wolfscale.proxy.sql.lexer import LexerMode
from wolfscale.proxy.state.facts import RoutingFacts

DOCS = ROOT / "docs"
PAGES = ("routing.md", "refused.md")
_ROW = re.compile(
    r"^\| `(.+)` \| (this node|leader|previous|both|refused) \|( yes)? \| (.+) \|$", re.MULTILINE
)
_WORDS = {
    Target.LOCAL: "this node",
    Target.LEADER: "leader",
    Target.PREVIOUS: "previous",
    Target.EITHER: "both",
}
ROWS = [
    (match[1].replace("\\|", "|"), match[2], bool(match[3]), match[4])
    for page in PAGES
    for match in _ROW.finditer((DOCS / page).read_text(encoding="utf-8"))
]
PLAIN_READS = [sql for sql, where, _, _ in ROWS if where == "this node"]


def classifier() -> Classifier:
    return Classifier(node_account="wolfscale")


def test_the_table_is_read() -> None:
    assert len(ROWS) > 130
    assert {where for _, where, _, _ in ROWS} == {*_WORDS.values(), "refused"}


@pytest.mark.parametrize(("sql", "where", "intent", "why"), ROWS, ids=[row[0] for row in ROWS])
def test_row_of_the_routing_table_holds(sql: str, where: str, intent: bool, why: str) -> None:
    statement = classifier().classify(sql.encode(), LexerMode())
    if statement.refusal is not None:
        assert where == "refused"
        words = ".*".join(map(re.escape, why.split("…")))
        assert re.search(f"{words}$", str(statement.refusal.error()))
        return
    facts = RoutingFacts(in_transaction=statement.commit or statement.rollback)
    assert (where, why) == (_WORDS[route_on_follower(statement, facts).target], statement.reason)
    assert statement.intent is intent


@pytest.mark.parametrize(
    "facts",
    [
        RoutingFacts(in_transaction=True),
        RoutingFacts(autocommit=False),
        RoutingFacts(next_transaction=(b"\x03SET TRANSACTION READ ONLY",)),
        RoutingFacts(effects=Effect.TEMPORARY_TABLES),
        RoutingFacts(effects=Effect.PERHAPS_TEMPORARY_TABLES),
        RoutingFacts(effects=Effect.TABLE_LOCKS),
        RoutingFacts(system_schema=True),
        RoutingFacts(foreign_syntax="sql_mode ORACLE"),
    ],
    ids=["transaction", "autocommit=0", "next", "temporary", "perhaps", "locks", "system schema", "syntax"],
)
@pytest.mark.parametrize("sql", PLAIN_READS)
def test_plain_read_is_the_leaders_in_such_a_session(sql: str, facts: RoutingFacts) -> None:
    statement = classifier().classify(sql.encode(), LexerMode())
    # A transaction that is begun does not depend on autocommit.
    begun = statement.read_only_start and not facts.autocommit
    assert route_on_follower(statement, facts).target is (Target.LOCAL if begun else Target.LEADER)
