"""The cluster's events and sequences are brought up to date with the source's."""

import pytest

from tests.importing.pair import running_pair
from wolfscale.importing import sequences
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.events import copy_events, event_findings, event_notes
from wolfscale.importing.records import Events, locked
from wolfscale.importing.sequences import advance_sequences
from wolfscale.replication.mariadb.scheduled_events import scheduler_setting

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
    pair.new.execute(scheduler_setting("chief", on=False), "SET GLOBAL event_scheduler = OFF")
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
            before = pair.new.execute("SHOW GLOBAL STATUS LIKE 'Com\\_%\\_event'")[:3]
            await copy_events(source, pair.target, ["e"], enable=enable)
            assert pair.new.execute("SHOW GLOBAL STATUS LIKE 'Com\\_%\\_event'")[:3] == before
            pair.old.execute("DROP EVENT IF EXISTS e.gone", "ALTER EVENT e.do DO DO 3")
        assert pair.new.execute("SELECT name FROM mysql.event WHERE db = 'other'") == (("kept",),)
        pair.old.execute("CREATE EVENT e.bad ON SCHEDULE EVERY 1 DAY DO SET GLOBAL read_only = 0")
        with pytest.raises(ImportFailed, match="`bad` cannot be copied"):
            await copy_events(source, pair.target, ["e"], enable=False)


@pytest.mark.parametrize(
    ("was_on", "is_dump", "has_others", "scheduler", "enabled"),
    [
        (False, False, False, "OFF", (("tidy",),)),
        (False, False, True, "ON", ()),
        (False, True, False, "ON", ()),
        (True, False, False, "ON", (("tidy",),)),
    ],
)
async def test_only_events_that_ran_on_the_source_run(pair, was_on, is_dump, has_others, scheduler, enabled):
    pair.on_both("CREATE OR REPLACE DATABASE e", "DROP DATABASE IF EXISTS other", "DROP DATABASE IF EXISTS s")
    pair.new.execute(
        "DELETE FROM wolfscale.import_state",
        "DELETE FROM wolfscale.global_settings",
        "SET GLOBAL event_scheduler = ON",
        *(("CREATE DATABASE other", "CREATE TABLE other.t (n INT)") if has_others else ()),
    )
    pair.old.execute(
        "CREATE EVENT e.tidy ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DO 1",
        f"SET GLOBAL event_scheduler = {was_on}",
    )
    async with await pair.source.connect() as source, await pair.target.connect() as cluster:
        await copy_events(source, pair.target, ["e"], enable=False)
        pair.old.execute("SET GLOBAL event_scheduler = OFF")
        await copy_events(source, pair.target, ["e"], enable=True, is_dump=is_dump)
        notes = await event_notes(cluster, ["e"], await locked(cluster, Events), is_dump=is_dump)
    assert pair.new.execute("SELECT @@event_scheduler") == ((scheduler,),)
    assert pair.new.execute(ENABLED) == enabled
    assert bool(notes) != was_on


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


async def test_events_left_off_are_named_with_statements_that_change_only_their_status(pair):
    pair.on_both("DROP DATABASE IF EXISTS e", "CREATE DATABASE e")
    pair.new.execute("DELETE FROM wolfscale.import_state", scheduler_setting("chief", on=False))
    daily = "ON SCHEDULE EVERY 1 DAY STARTS '2036-01-01'"
    pair.old.execute(
        "SET NAMES latin1, time_zone = '+05:30', sql_mode = 'ANSI_QUOTES'",
        f"CREATE DEFINER = app EVENT e.fenced {daily} DO DO 1",
        f"CREATE DEFINER = app EVENT e.replicated {daily} DISABLE ON SLAVE DO DO 1",
        f"CREATE DEFINER = app EVENT e.running {daily} DO DO 1",
        f"CREATE DEFINER = app EVENT e.ä {daily} DISABLE DO DO 'ü'".encode("latin1"),
        "SET timestamp = 1000000000",
        "CREATE EVENT e.ended ON SCHEDULE EVERY 1 DAY ENDS NOW() + INTERVAL 2 DAY DO DO 1",
        "CREATE EVENT e.missed ON SCHEDULE AT NOW() + INTERVAL 1 DAY DO DO 1",
    )
    async with await pair.source.connect() as source, await pair.target.connect() as cluster:
        await copy_events(source, pair.target, ["e"], enable=False)
        pair.old.execute("ALTER DEFINER = app EVENT e.fenced DISABLE")
        await copy_events(source, pair.target, ["e"], enable=True)
        scheduler, _, *lines = await event_notes(cluster, ["e"], await locked(cluster, Events))
        assert "not known" in (await event_notes(cluster, ["e"], None))[2]
    assert "event_scheduler is OFF" in scheduler
    expected = ("has passed", "during the import", "has passed", "another server", "disabled on the source)")
    for line, words in zip(lines[::3], expected, strict=True):
        assert words in line
    pair.new.execute("SET GLOBAL event_scheduler = OFF", *(line for line in lines if line.endswith(";")))
    assert len(pair.new.execute(ENABLED)) == 6
    pair.on_both("DROP EVENT e.ended", "DROP EVENT e.missed")
    theirs, ours = pair.on_both(DEFINITIONS)
    assert ours == theirs


async def test_counters_that_are_behind_reach_those_of_the_source_without_a_rebuild(pair, monkeypatch):
    kinds = {
        "ahead": ")",
        "plain": ")",
        "parts": ") PARTITION BY HASH (id) PARTITIONS 2",
        "words": ", t TEXT, u TEXT, FULLTEXT (t), FULLTEXT (u))",
        "hashed": ", t TEXT, UNIQUE (t))",
        "derived": ", n INT, v INT AS (n + 1), s INT AS (n + 2) STORED, KEY (v), CHECK (n > 0))",
        "dated": ", at TIMESTAMP NULL, d DATE AS (DATE(at)), KEY (d))",
        "packed": ") ROW_FORMAT=COMPRESSED",
    }
    tables = [f"CREATE TABLE c.{name} (id INT AUTO_INCREMENT KEY{rest}" for name, rest in kinds.items()]
    pair.on_both("CREATE DATABASE c", *tables)
    pair.old.execute("BEGIN", *(f"INSERT INTO c.{name} (id) VALUES (41)" for name in kinds), "ROLLBACK")
    pair.old.execute("CREATE TABLE c.newer (id SERIAL) AUTO_INCREMENT=5")
    pair.new.execute("ALTER TABLE c.ahead AUTO_INCREMENT=100")
    files = "SELECT name, table_id, space FROM information_schema.innodb_sys_tables ORDER BY 1"
    before = pair.new.execute(files)
    async with await pair.source.connect() as source, await pair.target.connect() as reader:
        await reader.query("BEGIN")
        await reader.query("SELECT * FROM c.plain")
        with monkeypatch.context() as patch:
            patch.setattr(sequences, "LOCK_WAIT_SECONDS", 0)
            with pytest.raises(ImportFailed, match="end that transaction"):
                await advance_sequences(source, pair.target, ["c"])
        await reader.query("ROLLBACK")
        [note] = await advance_sequences(source, pair.target, ["c"])
        logged = pair.logged()
        await advance_sequences(source, pair.target, ["c"])
    assert (pair.logged(), pair.new.execute(files)) == (logged, before)
    assert note.startswith("`c`.`hashed`")
    pair.new.execute(note.partition(": ")[2])
    issued = {
        name: pair.new.execute(f"INSERT INTO c.{name} () VALUES () RETURNING id")[0][0] for name in kinds
    }
    assert issued == dict.fromkeys(kinds, 42) | {"ahead": 100}
