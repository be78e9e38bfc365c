"""These SQLAlchemy clients book payments on their own rows of shared tables, and never retry one."""

import itertools
import random
import threading
from collections.abc import Container, Sequence
from dataclasses import dataclass
from typing import Any

import sqlalchemy
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

OUTCOME_UNKNOWN = 1180
PAUSE_SECONDS = 0.5


class Base(DeclarativeBase):
    """This class collects the tables of the ledger."""


class Wallet(Base):
    """A wallet is the row that one client reads and updates."""

    __tablename__ = "orm_wallets"
    id: Mapped[int] = mapped_column(primary_key=True)
    balance: Mapped[int]


class Entry(Base):
    """An entry records a payment. Its only unique key is generated, so a second application would show."""

    __tablename__ = "orm_ledger"
    id: Mapped[int] = mapped_column(primary_key=True)
    wallet: Mapped[int]
    number: Mapped[int]
    amount: Mapped[int]
    balance: Mapped[int]


@dataclass(slots=True, kw_only=True, eq=False)
class Payment:
    """A payment holds what a client knows of one transaction.

    Attributes:
        id: This is the AUTO_INCREMENT value that the client was given for the entry.
        error: This is the number and the message of the error, if there was one.
    """

    number: int
    amount: int
    id: int | None = None
    error: tuple[Any, ...] | None = None

    @property
    def is_unknown(self) -> bool:
        """Return whether the client was told that the payment may or may not be committed."""
        return self.error is not None and self.error[0] == OUTCOME_UNKNOWN


def create_tables(engine: sqlalchemy.Engine, wallets: Sequence[int]) -> None:
    """Create an empty ledger, and these wallets."""
    Base.metadata.drop_all(engine)
    Base.metadata.create_all(engine)
    with Session(engine) as session, session.begin():
        session.add_all(Wallet(id=wallet, balance=0) for wallet in wallets)


class Payer:
    """A payer is the one client of a wallet.

    Attributes:
        payments: These are the transactions that have ended, in order.
        committing: This is the payment whose COMMIT waits for its response, if there is one.
    """

    def __init__(self, engine: sqlalchemy.Engine, wallet: int, chance: random.Random) -> None:
        self.wallet = wallet
        self.payments: list[Payment] = []
        self.committing: Payment | None = None
        self._engine = engine
        self._chance = chance

    def work(self, stop: threading.Event, hurry: threading.Event) -> None:
        """Book payments until `stop` is set, with pauses while `hurry` is clear."""
        while not stop.is_set():
            self.pay()
            hurry.wait(PAUSE_SECONDS)

    def pay(self) -> Payment:
        """Try to book one payment, and return it."""
        payment = Payment(number=len(self.payments), amount=self._chance.randint(1, 1000))
        try:
            self._book(payment)
        except DBAPIError as error:
            payment.error = (error.orig or error).args
        self.committing = None
        self.payments.append(payment)
        return payment

    def _book(self, payment: Payment) -> None:
        with Session(self._engine) as session:
            wallet = session.get_one(Wallet, self.wallet)
            wallet.balance += payment.amount
            entry = Entry(
                wallet=wallet.id, number=payment.number, amount=payment.amount, balance=wallet.balance
            )
            session.add(entry)
            session.flush()
            payment.id, self.committing = entry.id, payment
            session.commit()

    def assert_exact(self, in_doubt: Container[int] = (OUTCOME_UNKNOWN,)) -> None:
        """Assert that each acknowledged payment is booked once, with its id, and no failed one is.

        A payment with one of the errors `in_doubt` may be booked or not.
        """
        query = sqlalchemy.select(Entry.number, Entry.id, Entry.amount, Entry.balance)
        with Session(self._engine) as session:
            found = sorted(map(tuple, session.execute(query.where(Entry.wallet == self.wallet))))
            final = session.get_one(Wallet, self.wallet).balance
        numbers = {number for number, *_ in found}
        booked = [
            payment
            for payment in self.payments
            if payment.error is None or (payment.error[0] in in_doubt and payment.number in numbers)
        ]
        balances = list(itertools.accumulate(payment.amount for payment in booked))
        expected = [
            (payment.number, payment.id, payment.amount, balance)
            for payment, balance in zip(booked, balances, strict=True)
        ]
        assert found == expected, f"wallet {self.wallet} differs in {sorted({*found} ^ {*expected})[:6]}"
        total = sum(payment.amount for payment in booked)
        assert final == total, f"wallet {self.wallet} holds {final} instead of {total}"
