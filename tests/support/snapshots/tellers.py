"""Tellers are the clients that run the bank's transactions and record their history."""

import itertools
import random
import threading
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from weakref import WeakKeyDictionary

import pymysql
import trio

from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows
from tests.support.snapshots import bank
from tests.support.snapshots.history import (
    DEADLOCK,
    NO_LEADER,
    History,
    Outcome,
    Read,
    Span,
    Transaction,
    Write,
)
from tests.support.waiting import until

TRANSFER_SHARES = (0.1,) * 20 + (0.6,) * 20
"""A teller's transactions write with these probabilities in turn.

Followers serve reads while writes are rare, and fall behind while they are frequent. Pacing by transactions
instead of seconds gives the same mixture on any machine.
"""
ROLLBACK_SHARE = 0.15
NEW_LEVEL_SHARE = 0.1
"""A client draws its isolation level anew before this share of its transactions."""


class Tellers:
    """This class runs each teller in a thread. The seed decides their statements, but not their timing."""

    def __init__(self, history: History, chance: random.Random) -> None:
        self._history = history
        self._chance = chance
        self._clock = itertools.count()
        self._numbers = itertools.count(1)
        self._finished: list[int] = []
        self._is_repeatable: WeakKeyDictionary[Client, bool] = WeakKeyDictionary()

    def now(self) -> int:
        """Return a moment that is later than all that were returned before, in any thread."""
        return next(self._clock)

    @asynccontextmanager
    async def working(self, logins: Sequence[Callable[[], Client]]) -> AsyncIterator[None]:
        """Run a teller for each login during the block; every second one has autocommit off."""
        stop = threading.Event()
        self._finished = [0] * len(logins)
        async with trio.open_nursery() as nursery:
            for teller, login in enumerate(logins):
                chance = random.Random(self._chance.getrandbits(64))
                nursery.start_soon(trio.to_thread.run_sync, self._work, teller, login, chance, stop)
            try:
                yield
            finally:
                stop.set()

    async def wait_finished(self, more: int) -> None:
        """Wait until each teller has finished so many more transactions without an error."""
        for teller, before in enumerate(list(self._finished)):
            for wanted in range(before + 1, before + more + 1):
                await until(lambda t=teller, w=wanted: self._finished[t] >= w, "a teller's transaction")

    def _work(
        self, teller: int, login: Callable[[], Client], chance: random.Random, stop: threading.Event
    ) -> None:
        shares = itertools.cycle(TRANSFER_SHARES)
        begins = teller % 2 == 0
        with login() as client:
            client.autocommit(begins)
            while not stop.is_set():
                try:
                    self.transact(client, chance, next(shares), begins=begins)
                    self._finished[teller] += 1
                except pymysql.MySQLError:
                    if not client.open:
                        raise
                    _roll_back(client)

    def transact(self, client: Client, chance: random.Random, transfer_share: float, *, begins: bool) -> None:
        """Run a random transaction and add it to the history, also if its error is raised."""
        statements, commits = bank.plan(chance, transfer_share), chance.random() >= ROLLBACK_SHARE
        number, is_repeatable = next(self._numbers), self._choose_level(client, chance)
        steps: list[Read | Write] = []
        outcome, error, statement = Outcome.ROLLED_BACK, None, None
        began = sent = self.now()
        try:
            if begins:
                client.begin()
            for statement in statements:
                sent = self.now()
                steps.append(self._step(client, number, statement, sent))
            statement, sent = None, self.now()
            if commits:
                outcome = Outcome.UNKNOWN
                client.commit()
                outcome = Outcome.COMMITTED
            else:
                client.rollback()
        except pymysql.MySQLError as failure:
            error = failure.args[0]
            if error == DEADLOCK:
                outcome = Outcome.ROLLED_BACK
            raise
        finally:
            ended = self.now()
            self._history.transactions.append(
                Transaction(
                    number=number,
                    steps=tuple(steps),
                    span=Span(began, ended),
                    ending=Span(sent, ended),
                    outcome=outcome,
                    error=error,
                    failed_account=statement.account if isinstance(statement, bank.Update) else None,
                    is_repeatable=is_repeatable,
                )
            )

    def _choose_level(self, client: Client, chance: random.Random) -> bool:
        """Return whether a client's next transaction is in REPEATABLE READ, after changing that at times."""
        is_repeatable = self._is_repeatable.pop(client, None)
        if is_repeatable is None or chance.random() < NEW_LEVEL_SHARE:
            is_repeatable = chance.random() < 2 / 3
            level = "REPEATABLE READ" if is_repeatable else "READ COMMITTED"
            rows(client, f"SET SESSION TRANSACTION ISOLATION LEVEL {level}")
        self._is_repeatable[client] = is_repeatable
        return is_repeatable

    def _step(
        self, client: Client, number: int, statement: bank.Select | bank.Update, sent: int
    ) -> Read | Write:
        if isinstance(statement, bank.Update):
            count = client.query(statement.sql(number))
            assert count == 1, (statement, number, count)
            return Write(span=Span(sent, self.now()), account=statement.account, amount=statement.amount)
        found = rows(client, statement.sql)
        span = Span(sent, self.now())
        assert sorted(row[0] for row in found) == statement.accounts, (statement, found)
        return Read(span=span, rows=bank.parse(found))


def _roll_back(client: Client) -> None:
    try:
        client.rollback()
    except pymysql.MySQLError as error:
        # With autocommit off even an empty transaction needs a leader to end.
        if error.args[0] != NO_LEADER:
            raise
