"""An error is judged by the faults during the transaction that got it."""

import random
import time

import pytest
import sqlalchemy

from tests.soak.attempts import last_attempt, trace
from tests.support.cluster import orm_ledger
from tests.support.mariadb import ScratchMariaDB

pytestmark = pytest.mark.mariadb


def test_attempt_of_an_orm_includes_the_statement_that_has_failed():
    with ScratchMariaDB() as server:
        server.execute("CREATE DATABASE shop")
        engine = sqlalchemy.create_engine(f"mysql+pymysql://root@/shop?unix_socket={server.socket_path}")
        sqlalchemy.event.listen(engine, "connect", lambda client, _: trace(client, 1))
        failures = []
        sqlalchemy.event.listen(engine, "handle_error", lambda _: failures.append(time.time()))
        orm_ledger.create_tables(engine, [1])
        server.execute("ALTER TABLE shop.orm_wallets ADD CHECK (balance = 0)")
        server.execute("ALTER TABLE shop.orm_ledger ADD CHECK (balance = 0)")
        began = time.time()
        assert orm_ledger.Payer(engine, 1, random.Random(1)).pay().error
        assert began <= last_attempt().began < failures[-1]
        engine.dispose()
