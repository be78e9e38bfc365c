"""One DDL marker serves a burst of statements, and never longer than it may."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import trio

from wolfscale.mysql.changed_tables import TableName
from wolfscale.proxy.cluster.node_calls import NodeCalls
from wolfscale.proxy.cluster.standing_marks import (
    FEW_STATEMENTS,
    MAX_SECONDS,
    STANDING_SECONDS,
    StandingMarks,
)
from wolfscale.proxy.errors import ControlLost

pytestmark = pytest.mark.autojump


class _Node:
    """The leader's: how many statements it believes to be under way, by session and term."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.open: dict[tuple[int, int], int] = {}
        self.term = 1
        self.is_there = True
        self.hanging_term = 0

    async def ask(
        self,
        name: str,
        *,
        connection_id: int,
        term: int = 1,
        finished: bool = False,
        is_program: bool = False,
        tables: object = None,
    ) -> None:
        await trio.sleep(0.001)
        if name == "intent_end" and term == self.hanging_term:
            await trio.sleep_forever()
        if not self.is_there:
            raise ControlLost("gone")
        self.asked.append(name)
        if name == "intent_begin":
            self.open[self.term, connection_id] = self.open.get((self.term, connection_id), 0) + 1
        elif finished:
            self.open[term, connection_id] -= 1


@asynccontextmanager
async def running() -> AsyncIterator[tuple[_Node, StandingMarks]]:
    node = _Node()
    marks = StandingMarks(NodeCalls(node.ask))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(marks.run)
        yield node, marks
        nursery.cancel_scope.cancel()


async def _statement(node: _Node, marks: StandingMarks, connection_id: int, seconds: float) -> None:
    await marks.begin(connection_id, node.term)
    assert node.open[node.term, connection_id] == 1
    await trio.sleep(seconds)
    assert node.open[node.term, connection_id] == 1
    await marks.end(connection_id, node.term, finished=True)


async def test_burst_has_one_mark_that_is_renewed_now_and_then() -> None:
    async with running() as (node, marks):
        began = trio.current_time()
        for _ in range(200):
            await _statement(node, marks, 7, 0.002)
        bursts = (trio.current_time() - began) / STANDING_SECONDS
        assert node.asked.count("intent_begin") <= bursts + 1
        assert node.asked.count("intent_begin") >= bursts / 2
        await trio.sleep(2 * STANDING_SECONDS + 0.01)
        assert node.open == {(1, 7): 0}


@pytest.mark.parametrize("is_program", [False, True])
async def test_statement_on_another_table_waits_only_for_the_end_of_a_programs_mark(is_program: bool) -> None:
    async with running() as (node, marks):
        await marks.begin(7, 1, is_program=is_program)
        await marks.end(7, 1, finished=True)
        await marks.begin(7, 1, frozenset({TableName("shop", "t")}))
        assert node.asked == ["intent_begin", *["intent_end"] * is_program, "intent_begin"]
        await trio.sleep(3 * STANDING_SECONDS)
        assert node.open == {(1, 7): 1}
        await marks.end(7, 1, finished=True)
        await trio.sleep(3 * STANDING_SECONDS)
        assert node.open == {(1, 7): 0}


async def test_no_earlier_mark_makes_a_statement_count_as_a_program() -> None:
    async with running() as (node, marks):
        await _statement(node, marks, 7, 0)
        await marks.begin(7, 1, is_program=True)
        await marks.end(7, 1, finished=True)
        await marks.begin(7, 1)
        assert node.asked[-3:] == ["intent_end", "intent_end", "intent_begin"]


async def test_mark_ends_although_its_successor_was_not_written() -> None:
    async with running() as (node, marks):
        await _statement(node, marks, 7, 0)
        node.is_there = False
        with pytest.raises(ControlLost):
            await marks.begin(7, 1, frozenset({TableName("shop", "t")}))
        node.is_there = True
        await trio.sleep(3 * STANDING_SECONDS)
        assert node.open == {(1, 7): 0}


async def test_mark_of_a_long_statement_ends_with_it() -> None:
    async with running() as (node, marks):
        await _statement(node, marks, 7, MAX_SECONDS)
        assert node.open == {(1, 7): 0}


async def test_slower_statements_share_a_mark_by_their_number() -> None:
    async with running() as (node, marks):
        for _ in range(3 * FEW_STATEMENTS):
            await _statement(node, marks, 7, STANDING_SECONDS / 3)
        assert node.asked == ["intent_begin", "intent_end"] * 3


async def test_next_leaders_connection_of_the_same_id_has_a_mark_of_its_own() -> None:
    async with running() as (node, marks):
        await _statement(node, marks, 7, 0)
        node.term = 2
        await _statement(node, marks, 7, 0)
        await trio.sleep(3 * STANDING_SECONDS)
        assert node.open == {(1, 7): 0, (2, 7): 0}


async def test_statement_whose_end_nobody_saw_keeps_its_mark() -> None:
    async with running() as (node, marks):
        await _statement(node, marks, 7, 0)
        await marks.begin(7, 1)
        await marks.end(7, 1, finished=False)
        await trio.sleep(3 * STANDING_SECONDS)
        assert node.open == {(1, 7): 1}


async def test_mark_that_was_not_written_is_asked_for_again() -> None:
    async with running() as (node, marks):
        node.is_there = False
        with pytest.raises(ControlLost):
            await marks.begin(7, 1)
        node.is_there = True
        await _statement(node, marks, 7, 0)
        assert node.asked == ["intent_begin"]


async def test_leader_that_hangs_keeps_no_mark_of_the_next_one() -> None:
    async with running() as (node, marks):
        await _statement(node, marks, 7, 0)
        node.hanging_term, node.term = 1, 2
        await trio.sleep(2 * STANDING_SECONDS)
        await _statement(node, marks, 7, 0)
        await trio.sleep(3 * STANDING_SECONDS)
        assert node.open == {(1, 7): 1, (2, 7): 0}


async def test_lent_mark_stands_until_it_is_given_back_and_is_not_lent_when_old() -> None:
    async with running() as (node, marks):
        await marks.begin(7, 1, is_program=True)
        assert not marks.can_lend(7, 1)
        assert marks.lend(7, 1) is None
        await marks.end(7, 1, finished=True)
        assert marks.can_lend(7, 1)
        give_back = marks.lend(7, 1)
        await trio.sleep(2 * MAX_SECONDS)
        assert node.open == {(1, 7): 1}
        give_back()
        assert not marks.can_lend(7, 1)
        await trio.sleep(2 * STANDING_SECONDS)
        assert node.open == {(1, 7): 0}
