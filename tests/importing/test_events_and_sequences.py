"""The cluster's events and sequences are brought up to date with the source's."""

import pytest

from tests.importing.pair import running_pair
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.events import copy_events, event_findings
from wolfscale.importing.sequences import advance_sequences

pytestmark = pytest.mark.mariadb

DEFINITIONS = (
    "SELECT name, HEX(body), definer, execute_at, interval_value, interval_field, starts, ends, sql_mode, "
    "comment, time_zone, character_set_client, collation_connection "
    "FROM mysql.event WHERE db = 'e' ORDER BY 1"
)
ENABLED = "SELECT name FROM mysql.event WHERE db = 'e' AND status = 'ENABLED' ORDER BY 1"


@pytest.fixture(scope="module")
def pair():
    with running_pair() as running:
        yield running


async def test_events_are_copied_exactly_and_run_only_from_the_finish_on(pair):
    pair.on_both("CREATE DATABASE e", "CREATE TABLE e.ran (n INT)", "CREATE DATABASE other")
    pair.new.execute("CREATE EVENT other.kept ON SCHEDULE EVERY 1 DAY DISABLE DO DO 1")
    pair.old.execute(
        "USE e",
        "CREATE EVENT often ON SCHEDULE EVERY 1 SECOND DO INSERT INTO ran VALUES (1)",
        "CREATE EVENT gone ON SCHEDULE EVERY 1 DAY DO DO 1",
        "CREATE EVENT `do` ON SCHEDULE AT '2037-01-01' DISABLE COMMENT 'a \\\\ DO ''b''' DO DO '🐺\\n'",
        "SET time_zone = '+05:30', sql_mode = 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES'",
        "SET NAMES latin1",
        "CREATE DEFINER = 'a@b'@'10.%' EVENT \"ä\" ON SCHEDULE EVERY '1:30' HOUR_MINUTE STARTS '2036-01-01' "
        "ENDS '2037-01-01' ON COMPLETION PRESERVE COMMENT 'ö\\' DO BEGIN DO 'ü\\'; DO 2; END".encode(
            "latin1"
        ),
        "SET timestamp = 1000000000",
        "CREATE EVENT missed ON SCHEDULE AT NOW() + INTERVAL 1 DAY DO INSERT INTO ran VALUES (2)",
    )
    async with await pair.source.connect() as source:
        passed, idle = await event_findings(source, ["e"])
        assert passed[0].endswith(": `e`.`missed`")
        assert "scheduler is off" in idle[0]
        for enable, enabled in ((False, ()), (True, (("ä",), ("often",)))):
            assert pair.new.execute("SELECT * FROM e.ran") == ()
            await copy_events(source, pair.target, ["e"], enable=enable)
            theirs, ours = pair.on_both(DEFINITIONS)
            assert ours == theirs
            assert pair.new.execute(ENABLED) == enabled
            pair.new.execute("SET GLOBAL event_scheduler = " + ("OFF" if enable else "ON"))
            before = pair.new.execute("SHOW GLOBAL STATUS LIKE 'Com\\_%\\_event'")[:3]
            await copy_events(source, pair.target, ["e"], enable=enable)
            assert pair.new.execute("SHOW GLOBAL STATUS LIKE 'Com\\_%\\_event'")[:3] == before
            pair.old.execute("DROP EVENT IF EXISTS e.gone", "ALTER EVENT e.do DO DO 3")
        assert pair.new.execute("SELECT name FROM mysql.event WHERE db = 'other'") == (("kept",),)
        pair.old.execute("CREATE EVENT e.bad ON SCHEDULE EVERY 1 DAY DO SET GLOBAL read_only = 0")
        with pytest.raises(ImportFailed, match="`bad` cannot be copied"):
            await copy_events(source, pair.target, ["e"], enable=False)


async def test_sequences_go_on_where_the_source_would_after_a_restart(pair):
    kinds = {
        "up": "",
        "down": "INCREMENT -3 CACHE 2",
        "round": "MAXVALUE 3 NOCACHE CYCLE",
        "at_limit": "MAXVALUE 7 NOCACHE CYCLE",
        "spent": "MAXVALUE 9",
        "ahead": "NOCACHE",
    }
    pair.on_both("CREATE DATABASE s", *(f"CREATE SEQUENCE s.{name} {kind}" for name, kind in kinds.items()))
    pair.old.execute(*(f"SELECT NEXTVAL(s.{name}) FROM mysql.seq_1_to_7" for name in kinds), "FLUSH TABLES")
    pair.new.execute("DO SETVAL(s.ahead, 100)")
    async with await pair.source.connect() as source:
        await advance_sequences(source, pair.target, ["s"])
        before = pair.logged()
        await advance_sequences(source, pair.target, ["s"])
    assert pair.logged() == before
    pair.new.execute("FLUSH TABLES")
    for name in ("up", "down", "round", "at_limit"):
        theirs, ours = pair.on_both(f"SELECT NEXTVAL(s.{name})")
        assert ours == theirs
        theirs, ours = pair.on_both(f"SELECT cycle_count FROM s.{name}")
        assert ours == theirs
    assert pair.new.execute("SELECT NEXTVAL(s.ahead)") == ((101,),)
    with pytest.raises(Exception, match="has run out"):
        pair.new.execute("SELECT NEXTVAL(s.spent)")
