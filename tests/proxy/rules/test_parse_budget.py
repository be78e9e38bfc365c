"""The parser keeps to its share of the time, and nothing but a read's server depends on it."""

from collections import Counter
from unittest import mock

import pytest
import trio
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.proxy.rules.carefulness import assert_as_careful
from tests.support.proxy.fast_path_session import route_on_follower
from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.routing import Target
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.parse_budget import RESERVE_SECONDS, SHARE, ParseBudget
from wolfscale.proxy.state.facts import RoutingFacts

MODE = LexerMode()
FRAMES = [
    *("{}", "({})", "EXPLAIN {}", "ANALYZE {}", "SHOW TABLES WHERE 1 IN ({})", "SET @a = ({})"),
    *("SET STATEMENT max_statement_time = 1 FOR {}", "SET STATEMENT sql_log_bin = 0 FOR {}"),
    *("{}; RESET MASTER", "{}; SELECT 1", "CREATE TEMPORARY TABLE u {}", 'EXECUTE IMMEDIATE "{}"'),
    *("WITH c AS ({}) SELECT * FROM c", "WITH c AS ({}) DELETE FROM t", "{} FOR UPDATE", "{} INTO @a"),
]
TERMS = [
    *("@a", "(@a := 1)", "GET_LOCK('a', 1)", "`get_lock`('a', 1)", "NEXTVAL(s)", "NEXT VALUE FOR s"),
    *("s.nextval", "s.currval", "f(1)", "d.abs(1)", "FOUND_ROWS()", "ROW_COUNT()", "@@warning_count"),
    *("LAST_INSERT_ID(1)", "1 /*! + f() */", "1 /* f() */", "'f()'", "REPLACE(a, 'b', 'c')", "a a a", "'"),
    "(SELECT 1 FROM t 1)",
    *("a IN (SELECT 1 FROM mysql.user)", "a IN (SELECT b FROM d.v)", "LOAD_FILE('a')", "connection_id"),
]


@settings(max_examples=settings().max_examples * 5)
@given(
    st.just("{}") | st.sampled_from(FRAMES),
    st.sampled_from(["a FROM t WHERE", "", "SQL_CALC_FOUND_ROWS a FROM t WHERE", "COUNT(*) FROM d.t WHERE"]),
    st.lists(st.sampled_from(TERMS), max_size=2).flatmap(lambda odd: st.permutations(odd + ["a < 1"] * 5)),
)
def test_classification_without_the_parser_is_never_less_careful(frame, start, terms):
    sql, classifier = frame.format(f"SELECT {start} {' AND '.join(terms)}").encode(), Classifier()
    with mock.patch("sqlglot.parse", side_effect=AssertionError("parsed outside the budget")):
        cheap = classifier.classify(sql, MODE, parses=False)
    assert_as_careful(cheap, classifier.classify_uncached(sql, MODE), sql, MODE)
    assert route_on_follower(cheap, RoutingFacts()).target is not Target.LOCAL
    assert not (cheap.unparsed and classifier.find(sql, MODE, prepared=False))


@pytest.mark.autojump
async def test_floods_divide_a_tenth_of_the_time_and_a_modest_user_is_never_put_off():
    budget, spent = ParseBudget(), Counter()
    budget.charge(b"dear", RESERVE_SECONDS)
    for tick in range(2000):
        for user, seconds in ((b"dear", 0.05), (b"cheap", 0.01)):
            while budget.has_time(user):
                budget.charge(user, seconds)
                spent[user] += seconds
        if tick % 100 == 0:
            assert budget.has_time(b"modest")
            budget.charge(b"modest", 0.005)
            spent[b"modest"] += 0.005
        await trio.sleep(0.01)
    assert spent.total() == pytest.approx(20 * SHARE, abs=0.065)
    assert spent[b"cheap"] == pytest.approx(spent[b"dear"], rel=0.15)


@pytest.mark.autojump
async def test_idle_time_saves_no_more_than_the_reserve():
    budget = ParseBudget()
    budget.charge(b"app", 10)
    await trio.sleep(3600)
    budget.charge(b"app", RESERVE_SECONDS - 0.01)
    assert budget.has_time(b"app")
    budget.charge(b"app", 0.02)
    assert not budget.has_time(b"app")


@pytest.mark.autojump
@pytest.mark.parametrize("column", [b"a", b"connection_id"])
async def test_sessions_that_wait_with_one_query_have_it_parsed_once(column):
    classifier, sql = Classifier(), b"SELECT %b FROM t" % column
    classifier.budget.charge(b"app", RESERVE_SECONDS + 1)
    with mock.patch.object(classifier.budget, "charge") as charge:
        async with trio.open_nursery() as nursery:
            for _ in range(5):
                nursery.start_soon(classifier.classify(sql, MODE, parses=False).pending.parse, b"app")
    assert charge.call_count == 1
    assert trio.current_time() == pytest.approx(1 / SHARE, abs=0.01)
    assert classifier.classify(sql, MODE, parses=False).reads


async def test_long_query_is_parsed_in_a_thread_and_paid_for():
    classifier, sql = Classifier(), b"SELECT %b1 FROM t" % (b"a_column_with_a_long_name, " * 200)
    read = await classifier.classify_apart(sql, MODE, parses=False)
    with mock.patch.object(classifier.budget, "charge") as charge:
        assert (await read.pending.parse(b"app")).reads
    charge.assert_called_once()
