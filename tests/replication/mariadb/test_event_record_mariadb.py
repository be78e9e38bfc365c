"""The record of events, completed from the log, has the statuses that the server which ran them shows."""

import contextlib
import random
import time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.single_server import fresh_node
from wolfscale.mysql.binlog.event_statements import EventName, event_change
from wolfscale.mysql.binlog.query import Query
from wolfscale.mysql.errors import ServerError
from wolfscale.replication.log.event_history import EventHistory
from wolfscale.replication.mariadb.event_record import EventRecord

LATER = "ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01'"
NAMES = ("a", "A", "`ä`", "enable", "`do`", "event", "2024_x", "`b.c`", "`x``y`")
SCHEMAS = ("", "", "one.", "`two`.", "two . ")
DEFINERS = ("", "", "DEFINER = event@localhost ", "DEFINER=CURRENT_USER() ", "DEFINER='a'@'b.event' ")
STATUSES = ("", "ENABLE", "DISABLE", "DISABLE ON SLAVE", "/*!50106 DISABLE */", "/*!999999 DISABLE */")
TAILS = ("DO DO 1", "COMMENT 'DISABLE' DO DO 1", "DO ALTER TABLE t DISABLE KEYS", "DO DROP EVENT a")


def statements_of(chance: random.Random) -> list[str]:
    def name() -> str:
        return chance.choice(SCHEMAS) + chance.choice(NAMES)

    definer, status, tail = map(chance.choice, (DEFINERS, STATUSES, TAILS))
    schema = chance.choice(("one", "two"))
    return chance.choice(
        [[f"CREATE {definer}EVENT {name()} {LATER} {status} {tail}"]] * 3
        + [[f"CREATE {definer}EVENT IF NOT EXISTS {name()} {LATER} {status} {tail}"]] * 3
        + [[f"/* EVENT */ CREATE OR REPLACE {definer}EVENT {name()} {LATER} {status} {tail}"]] * 3
        + [[f"ALTER {definer}EVENT {name()} {status} {chance.choice(('', tail))}"]] * 6
        + [[f"ALTER {definer}EVENT {name()} RENAME TO {name()} {status}"]] * 8
        + [
            [f"SET STATEMENT max_statement_time = 9 FOR ALTER EVENT {name()} {LATER} {status}"],
            [f"BEGIN NOT ATOMIC ALTER EVENT {name()} {status}; END"],
            [f'EXECUTE IMMEDIATE "ALTER EVENT {name()} {status}"'],
            [f"DROP EVENT {chance.choice(('', 'IF EXISTS '))}{name()}"],
            [f"CREATE OR REPLACE {definer}PROCEDURE event() DROP EVENT {name()}"],
            [f"CREATE DATABASE IF NOT EXISTS {schema}", f"USE {schema}"],
            [f"SET NAMES {chance.choice(('latin1', 'utf8mb4'))}"],
            chance.choice(
                (
                    [f"DROP SCHEMA IF EXISTS {schema}", f"CREATE DATABASE {schema}", f"USE {schema}"],
                    [f"CREATE OR REPLACE DATABASE {schema}", f"USE {schema}"],
                    ["DO 1"],
                )
            ),
        ]
    )


async def take_over(node, primary, record: EventRecord, first_index: int = 1) -> None:
    await primary.captured_everything()
    history = EventHistory()
    history.read(node.log, first_index, node.log.commit_index)
    await record.take_over(history, node.log.newest().sequence)


@pytest.mark.mariadb
@pytest.mark.parametrize("seed", [1, 2])
async def test_record_after_generated_statements_has_the_servers_statuses(seed: int) -> None:
    chance = random.Random(seed)
    async with fresh_node() as node:
        await node.boot()
        async with node.primary(5) as primary, await node.database.connect() as session:
            events = node.database.events
            record = EventRecord(events, node.database.connect)
            for sql in ("CREATE DATABASE one", "CREATE DATABASE two", "USE one"):
                await session.query(sql)
            await take_over(node, primary, record)
            ran = []
            for _ in range(40):
                first_index = node.log.commit_index + 1
                for sql in (sql for _ in range(chance.randint(1, 12)) for sql in statements_of(chance)):
                    with contextlib.suppress(ServerError):
                        await session.query(sql)
                        ran.append(sql)
                await primary.captured_everything()
                history = EventHistory()
                history.read(node.log, first_index, node.log.commit_index)
                for _ in range(2):
                    await record.advance(history.changes, node.log.newest().sequence)
                wrong = {
                    name: state
                    for name, state in (await events.present()).items()
                    if state.is_enabled != state.is_recorded
                }
                assert not wrong, ran[-15:]
                counts = "SELECT (SELECT COUNT(*) FROM mysql.event) - COUNT(*) FROM wolfscale.known_event"
                assert await node.database.value(counts) == "0", ran[-15:]
            assert sum("RENAME" in sql for sql in ran) > 5


@pytest.mark.mariadb
async def test_takeover_adds_the_logs_statements_and_doubts_only_what_may_have_run() -> None:
    async with fresh_node() as node:
        await node.boot()
        async with node.primary(5) as primary:
            events = node.database.events
            record = EventRecord(events, node.database.connect)
            await primary.execute("CREATE DATABASE one", f"CREATE EVENT one.tidy {LATER} DO DO 1")
            await take_over(node, primary, record)
            now = int(time.time())
            await primary.execute(
                f"CREATE EVENT one.long {LATER} DO DO LENGTH('{'x' * 60_000}') /* {'x' * (2 << 20)} */",
                "ALTER EVENT one.tidy DISABLE",
                f"CREATE EVENT one.due ON SCHEDULE AT FROM_UNIXTIME({now + 40}) DO DO 1",
                f"CREATE EVENT one.next ON SCHEDULE AT FROM_UNIXTIME({now + 41}) DO DO 1",
                f"SET STATEMENT timestamp = {now + 40} FOR CREATE TABLE one.t (n INT)",
                f"SET STATEMENT timestamp = {now + 100_000} FOR INSERT INTO one.t VALUES (1)",
            )
            await take_over(node, primary, record)
            await events.enable()
            present = await events.present()
            assert {event.name for event, state in present.items() if state.is_enabled} == {"long", "next"}
            assert await record.doubtful() == [EventName(schema="one", name="due")]

            # A backup has the statement, and neither its record nor the log.
            await primary.execute(f"SET timestamp = {now - 5}", "ALTER EVENT one.long DISABLE")
            await node.database.query("UPDATE mysql.event SET modified = '2001-01-01' WHERE name <> 'long'")
            mark = f"UPDATE wolfscale.enabled_event SET event_name = '1 0 {now - 9}' WHERE schema_name = ''"
            await node.database.query(mark)
            await record.take_over(EventHistory(), 0)
            assert [event.name for event in await record.doubtful()] == ["due", "long"]


_WORDS = "CREATE ALTER DROP OR REPLACE DEFINER = @ EVENT DATABASE IF NOT EXISTS . a RENAME TO ENABLE DO ' /*"


@given(st.lists(st.sampled_from(_WORDS.split()), max_size=9))
def test_any_words_are_read_without_an_error(words: list[str]) -> None:
    change = event_change(Query(timestamp=0, database="one", sql=" ".join(words).encode(), variables={}))
    assert change is None or words[0] in {"CREATE", "ALTER", "DROP"}
