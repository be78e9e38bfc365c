"""A program writes over HTTP with idempotency keys, and reads each write back through another node."""

import http.client
import json
import random
import time

from tests.soak.injections import Period
from tests.soak.workloads.base import RETRY_SECONDS, Workload
from tests.support.cluster.http import Http

_AGAIN = {"locked", "in_progress", "no_leader", "connection_lost", "outcome_unknown", "too_slow"}
_OF_FAULTS = {"servers_lost", "no_ids", "disk_full", "server_error", "read_only_server"}
"""Only a fault excuses an error, and only one of these two sets."""


class HttpWrites(Workload):
    """Each batch is there once and whole, however often it was sent, and a query sees it at once."""

    SCHEMA = (
        "CREATE OR REPLACE TABLE demo.posted (id BIGINT PRIMARY KEY, number INT, part INT, KEY (number))",
    )
    PAUSE_SECONDS = 0.5

    def __init__(self, stage, chance):
        super().__init__(stage, chance)
        self._round = chance.getrandbits(64)
        self._ids: dict[int, list[int]] = {}

    def _entrance(self, place: int, chance: random.Random) -> int:
        return chance.choice(self.stage.cluster.shape.members)

    def _work_through(self, number: int, place: int, chance: random.Random) -> None:
        serial = len(self._ids)
        row = {"kind": "insert", "database": "demo", "table": "posted"}
        batch = {"writes": [{**row, "values": {"number": serial, "part": part}} for part in range(3)]}
        if written := self._post(number, "/write/batch", batch, f"{self._round}-{serial}"):
            self._ids[serial] = [each["id"] for each in written["results"]]
            query = {
                "sql": "SELECT id FROM demo.posted WHERE number = ? ORDER BY part",
                "parameters": [serial],
                **chance.choice(({}, {"after": written["gtid"]}, {"consistency": "leader"})),
            }
            if found := self._post(self._entrance(place, chance), "/query", query):
                assert [each["id"] for each in found["rows"]] == self._ids[serial], (query, found, written)
            self._steps[place] += 1
        self.stopping.wait(2 * self.PAUSE_SECONDS * chance.random())

    def _post(self, number: int, path: str, body: dict, key: str = "") -> dict | None:
        """Return a success's body, or None after a failure that a fault explains."""
        headers = {"Content-Type": "application/json", **({"Idempotency-Key": key} if key else {})}
        period, faults = Period(began=time.time()), self.stage.faults
        try:
            reply = Http.post_blocking(
                self.stage.cluster.node(number).http_port, path, json.dumps(body).encode(), headers
            )
        except (OSError, http.client.HTTPException, json.JSONDecodeError) as error:
            failure = repr(error)
        else:
            if reply.status == 200:
                return reply.body
            failure = reply.body
            assert failure["error"] in _AGAIN | _OF_FAULTS, failure
        period.ended = time.time()
        is_excused = faults.during(period) or faults.stalled_seconds(period) or faults.on_leader(period)
        assert is_excused or any(map(period.overlaps, faults.overloads)), f"{path}: {failure}"
        time.sleep(RETRY_SECONDS)
        return None

    async def check(self, leader: int) -> None:
        found: dict[int, list[int]] = {}
        for number, row_id in await self.rows_on(leader, "SELECT number, id FROM posted ORDER BY part"):
            found.setdefault(number, []).append(row_id)
        assert len(found.pop(len(self._ids), [0, 0, 0])) == 3, "the last batch is there in part, or twice"
        assert found == self._ids
