"""Every row of docs/routing.md, docs/refused.md and routing_examples.md holds, with the proxy's reason."""

import re

import pytest

from tests.support.proxy.fast_path_session import route_on_follower
from tests.support.proxy.routing_rows import REFUSED, ROUTED, ROWS
from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.routing import Target
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.statement import Effect
from wolfscale.proxy.state.facts import RoutingFacts
from wolfscale.proxy.state.transaction.machine import Transaction
from wolfscale.proxy.state.transaction.states import IDLE, Open

_WORDS = {
    Target.LOCAL: "this node",
    Target.LEADER: "leader",
    Target.FALLBACK: "leader",
    Target.PREVIOUS: "previous",
    Target.EITHER: "both",
}
READ_ONLY_QUERIES = [sql for sql, where, _, _ in ROWS if where == "this node"]


def classifier() -> Classifier:
    return Classifier(node_account="wolfscale")


def test_the_table_is_read() -> None:
    assert len(ROWS) > 220
    assert len(ROWS) == (ROUTED + REFUSED).count("\n| `")
    assert {where for _, where, _, _ in ROWS} == {*_WORDS.values(), "refused"}


@pytest.mark.parametrize(("sql", "where", "needs_marker", "why"), ROWS, ids=[row[0] for row in ROWS])
def test_row_of_the_routing_table_holds(sql: str, where: str, needs_marker: bool, why: str) -> None:
    statement = classifier().classify(sql.encode(), LexerMode())
    if statement.refusal is not None:
        assert where == "refused"
        words = ".*".join(map(re.escape, why.split("…")))
        assert re.search(f"{words}$", str(statement.refusal.error()))
        return
    facts = RoutingFacts(transaction=Transaction(Open() if statement.commit or statement.rollback else IDLE))
    assert (where, why) == (_WORDS[route_on_follower(statement, facts).target], statement.reason)
    assert statement.needs_marker is needs_marker


@pytest.mark.parametrize(
    "facts",
    [
        RoutingFacts(transaction=Transaction(Open())),
        RoutingFacts(autocommit=False, splits=False),
        RoutingFacts(transaction=Transaction(IDLE, (b"\x03SET TRANSACTION READ ONLY",))),
        RoutingFacts(effects=Effect.TEMPORARY_TABLES),
        RoutingFacts(effects=Effect.PERHAPS_TEMPORARY_TABLES),
        RoutingFacts(effects=Effect.TABLE_LOCKS),
        RoutingFacts(system_schema=True),
        RoutingFacts(foreign_syntax="sql_mode ORACLE"),
    ],
    ids=["transaction", "autocommit=0", "next", "temporary", "perhaps", "locks", "system schema", "syntax"],
)
@pytest.mark.parametrize("sql", READ_ONLY_QUERIES)
def test_read_only_query_is_the_leaders_in_such_a_session(sql: str, facts: RoutingFacts) -> None:
    statement = classifier().classify(sql.encode(), LexerMode())
    # A transaction that is begun does not depend on autocommit.
    begun = statement.read_only_start and not facts.autocommit
    assert route_on_follower(statement, facts).target is (Target.LOCAL if begun else Target.LEADER)
