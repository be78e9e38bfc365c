"""These sessions rely on state that only the leader's server has. It is right, or they get error 1927."""

import itertools
import random
import threading
import time
from dataclasses import replace

from tests.soak.attempts import last_attempt
from tests.soak.excuses import Risks
from tests.soak.injections import Period
from tests.soak.workloads import packets
from tests.soak.workloads.base import Stage, Workload
from tests.support.cluster.clients import Client
from tests.support.cluster.proxy import rows

SESSION_ENDED = 1927
TENANTS = 5
_UPSERT = "INSERT INTO orders (page) VALUES ('shop') ON DUPLICATE KEY UPDATE visits = visits + 1"
_IGNORES_CASE = {"utf8mb4_bin": 0, "utf8mb4_unicode_ci": 1}
_WORK_UNDER_LOCK = ("SELECT 1", "SELECT COUNT(*) FROM all_notes", "DO 0")


class SessionState(Workload):
    """Each client keeps to one kind of state, so that no other loss ends its session first.

    A function chooses the tenant of a view. LAST_INSERT_ID() finds the order of a procedure. A named lock is
    a mutex for two clients. A prepared statement's parameter has the collation of the last SET NAMES. Each
    pauses between setting its state and using it, so that faults fall there.
    """

    SCHEMA = (
        "CREATE OR REPLACE DATABASE sessions",
        "USE sessions",
        f"CREATE TABLE all_notes (tenant INT PRIMARY KEY) SELECT seq AS tenant FROM seq_1_to_{TENANTS}",
        "CREATE DEFINER = app FUNCTION log_in(given INT) RETURNS INT NO SQL RETURN @tenant := given",
        "CREATE DEFINER = app FUNCTION tenant() RETURNS INT NO SQL RETURN @tenant",
        "CREATE DEFINER = app VIEW notes AS SELECT tenant FROM all_notes WHERE tenant = tenant()",
        "CREATE TABLE orders "
        "(id INT AUTO_INCREMENT PRIMARY KEY, token INT, page CHAR(9) UNIQUE, visits INT DEFAULT 0)",
        "INSERT INTO orders (page) VALUES ('shop')",
        "CREATE DEFINER = app PROCEDURE place(given INT) INSERT INTO orders (token) VALUES (given)",
        "CREATE DEFINER = app FUNCTION take() RETURNS INT NO SQL RETURN GET_LOCK('mutex', 0)",
    )
    DATABASE = "sessions"
    CLIENTS = 5
    RISKS = Risks(failover={1180, 1317, SESSION_ENDED})
    """The writes use autocommit, and a CALL is not looked up in the log."""

    def __init__(self, stage: Stage, chance: random.Random) -> None:
        super().__init__(stage, chance)
        self._parts = (
            self._serve_tenant,
            self._place_order,
            self._hold_mutex,
            self._hold_mutex,
            self._compare,
        )
        self._session = threading.local()
        self._tokens = itertools.count(1)
        self._holds: list[tuple[int, Period]] = []
        """Through each of these nodes a client has held the mutex for all of a period, by its responses."""
        self._wrong: list[tuple[Period, str]] = []
        """These steps have met wrong state. They are judged later, when the soak knows who has led."""

    def step(self, client: Client, chance: random.Random) -> None:
        began = time.time()
        try:
            self._session.part(client, chance)
        except AssertionError as error:
            if self.stage.cluster.shape.released is None:
                raise
            self.stage.timeline.tell(self.name, what := f"{error}, through node-{last_attempt().node}")
            self._wrong.append((Period(began=began, ended=time.time()), what))

    def judge(self, error: Exception) -> None:
        """Let any fault since the login explain error 1927, which comes only when the state is needed."""
        attempt = last_attempt()
        if error.args[0] == SESSION_ENDED and attempt.sql:
            attempt = replace(attempt, began=self._session.began)
        self.stage.availability.on_error(self.name, error.args, attempt, self.RISKS)

    async def check(self, leader: int) -> None:
        # A leader of 0.7.0 cannot say which state a stored program sets or needs.
        faults = self.stage.faults
        for period, what in self._wrong:
            assert faults.on_released_leader(period), what
            self.stage.availability.count("wrong session state", "a leader of the last release")
        holds = [
            (node, hold)
            for node, hold in self._holds
            if not (faults.may_read_old_rows(node, hold) or faults.on_released_leader(hold))
        ]
        for one, other in itertools.pairwise(sorted(holds, key=lambda each: each[1].began)):
            assert not one[1].overlaps(other[1]), f"two sessions have held one named lock: {one}, {other}"

    def _entrance(self, place: int, chance: random.Random) -> int:
        # The proxy of 0.7.0 restores old values.
        shape = self.stage.cluster.shape
        return chance.choice([number for number in shape.entrances if number != shape.released])

    def _work_through(self, number: int, place: int, chance: random.Random) -> None:
        self._session.part, self._session.began = self._parts[place], time.time()
        super()._work_through(number, place, chance)

    def _pause(self, chance: random.Random) -> None:
        time.sleep(4 * self.PAUSE_SECONDS * chance.random())

    def _serve_tenant(self, client: Client, chance: random.Random) -> None:
        earlier, tenant = chance.sample(range(1, TENANTS + 1), 2)
        rows(client, f"SET @tenant = {earlier}")
        rows(client, f"SELECT log_in({tenant})")
        self._pause(chance)
        found = rows(client, "SELECT tenant FROM notes")
        assert found == [(tenant,)], f"tenant {tenant} has got the notes of {found}"

    def _place_order(self, client: Client, chance: random.Random) -> None:
        rows(client, f"CALL place({(token := next(self._tokens))})")
        if chance.random() < 0.5:
            rows(client, _UPSERT)
        self._pause(chance)
        found = rows(client, "SELECT token FROM orders WHERE id = LAST_INSERT_ID()")
        assert found == [(token,)], f"LAST_INSERT_ID() has found the order {found} in place of {token}"

    def _compare(self, client: Client, chance: random.Random) -> None:
        earlier, later = chance.sample(sorted(_IGNORES_CASE), 2)
        rows(client, f"SET NAMES utf8mb4 COLLATE {earlier}")
        statement = packets.prepare(client, "SELECT COLLATION(?) LIKE '%ci', 'a' = 'A'")
        rows(client, f"SET NAMES utf8mb4 COLLATE {later}, sql_mode = CONCAT(@@sql_mode, '')")
        self._pause(chance)
        found = packets.execute(client, statement, b"a")
        packets.close(client, statement)
        assert found == [(_IGNORES_CASE[later], _IGNORES_CASE[earlier])], f"{later} has compared as {found}"

    def _hold_mutex(self, client: Client, chance: random.Random) -> None:
        if rows(client, chance.choice(("SELECT GET_LOCK('mutex', 0)", "SELECT take()"))) != [(1,)]:
            return
        hold = Period(began=(now := time.time()), ended=now)
        self._holds.append((last_attempt().node, hold))
        for sql in chance.choices(_WORK_UNDER_LOCK, k=chance.choice((0, 3, 3))):
            self._pause(chance)
            sent = time.time()
            rows(client, sql)
            hold.ended = sent
        assert rows(client, "SELECT RELEASE_LOCK('mutex')") == [(1,)], "the lock was lost without an error"
