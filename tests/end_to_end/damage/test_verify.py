"""`wolfscale verify` finds each kind of difference and no other, and `--repair` removes it."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from tests.support.cluster.commands import config_of, wolfscale
from tests.support.cluster.comparing import assert_identical
from tests.support.cluster.damage import damage, verify, wait_sound
from tests.support.cluster.logs import logged
from tests.support.cluster.writing import assert_nothing_lost, writers_running
from wolfscale.api.client import ask
from wolfscale.demo.cluster import Part
from wolfscale.replication.recovery.node_record import RECORD_FILE, decode_record, encode_record

pytestmark = [pytest.mark.cluster, pytest.mark.usefixtures("nobody_in_doubt")]

SETTINGS = {"cluster": {"verify_percent": 0}}

KINDS = (
    "CREATE DATABASE kinds",
    "USE kinds",
    "CREATE TABLE typed (id INT PRIMARY KEY, f FLOAT, d DOUBLE, n DECIMAL(30, 10), b BIT(64), "
    "e ENUM('2', '1'), s SET('a', 'b'), l VARCHAR(9) CHARSET latin1, u TEXT CHARSET utf16, x BLOB, j JSON, "
    "t TIMESTAMP(6) NULL, z DATE, y YEAR, g POINT, i INET6, v INT AS (id + 1), p INT AS (id + 2) STORED, "
    "h INT INVISIBLE DEFAULT 3 /*M!100700 , w UUID DEFAULT UUID() */)",
    "INSERT INTO typed (id, f, d, n, b, e, s, l, u, x, j, t, z, y, g, i) "
    "VALUES (1, 1.2345678, 1e-300, 1 / 3, "
    "~0, '1', 'a,b', 'Größe', '🐺''\\\\', X'00FF271A', '[1]', NOW(6), '0000-00-00', 0, POINT(1, 2), '::1')",
    "INSERT INTO typed (id) VALUES (2)",
    "CREATE TABLE `od``d.é` (a VARCHAR(9), b INT, PRIMARY KEY (a, b)) SELECT 'a' a, 1 b",
    "CREATE TABLE keyless SELECT seq % 3 AS a FROM seq_1_to_9",
    *(
        f"CREATE TABLE of_{engine} (a INT NOT NULL, b VARCHAR(3) NOT NULL) ENGINE={engine} SELECT 1 a, 'b' b"
        for engine in ("myisam", "aria", "memory", "csv")
    ),
    "CREATE TABLE parent (id INT PRIMARY KEY, u INT UNIQUE) SELECT seq id, seq u FROM seq_1_to_3",
    "CREATE TABLE child (id INT, FOREIGN KEY (id) REFERENCES parent (id) ON DELETE CASCADE) SELECT 1 id",
    "CREATE TRIGGER counting AFTER INSERT ON parent FOR EACH ROW INSERT INTO keyless VALUES (7)",
    "CREATE TABLE history (id INT PRIMARY KEY, a INT) WITH SYSTEM VERSIONING",
    "INSERT INTO history VALUES (1, 1)",
    "UPDATE history SET a = 2",
    "CREATE TABLE parted (id INT PRIMARY KEY) PARTITION BY HASH (id) PARTITIONS 2 SELECT 1 id",
    "CREATE TABLE triggered (id INT)",
    "CREATE SEQUENCE numbers",
    "CREATE VIEW viewed AS SELECT id, 'é' AS e FROM parent",
    "CREATE PROCEDURE program() SELECT 1",
    "CREATE EVENT yearly ON SCHEDULE EVERY 1 YEAR DO DO 1",
    "CREATE USER somebody IDENTIFIED BY 'a'",
    "GRANT SELECT ON kinds.parent TO somebody",
)
DAMAGE = {
    "kinds.typed": "DELETE FROM typed",
    "kinds.od`d.é": "UPDATE `od``d.é` SET a = 'A'",
    "kinds.keyless": "INSERT INTO keyless VALUES (1), (1)",
    **{f"kinds.of_{each}": f"UPDATE of_{each} SET a = 5" for each in ("myisam", "aria", "memory", "csv")},
    "kinds.parent": "DELETE FROM parent WHERE id = 1",
    "kinds.child": "UPDATE parent SET u = 1 WHERE id = 2",
    "kinds.history": "DELETE HISTORY FROM history",
    "kinds.parted": "ALTER TABLE parted ADD more INT",
    "kinds.triggered": "CREATE TRIGGER own BEFORE INSERT ON triggered FOR EACH ROW SET NEW.id = 1",
    "kinds.numbers": "ALTER SEQUENCE numbers INCREMENT 2",
    "kinds.viewed": "DROP VIEW viewed",
    "surplus.": "CREATE DATABASE surplus",
    "surplus.t": "CREATE TABLE surplus.t SELECT 'only here' AS a",
    "mysql.proc": "DROP PROCEDURE program",
    "mysql.event": "DROP EVENT yearly",
    "mysql.global_priv": "ALTER USER somebody IDENTIFIED BY 'b'",
    "mysql.tables_priv": "GRANT DELETE ON kinds.parent TO somebody",
}


def saved_rows(cluster, number):
    return Path(logged(cluster, number, "repaired")[-1]["saved_in"]).read_text(errors="replace")


async def test_each_kind_of_difference_is_found_and_repaired(cluster):
    follower = cluster.followers(await cluster.wait_writable())[0]
    await cluster.on_writable(KINDS)
    await damage(cluster, follower, "USE kinds", *DAMAGE.values())
    code, report, _ = await verify(cluster)
    assert code == 1
    assert {f"{each['database']}.{each['table']}" for each in report["differences"]} == set(DAMAGE), report
    assert all(each["groups"][1:] == [[f"node-{follower}"]] for each in report["differences"])
    code, report, words = await verify(cluster, "--repair")
    assert code == 0, (words, report)
    assert "('only here')" in saved_rows(cluster, follower)
    await assert_identical(cluster)
    await cluster.on_writable(["DROP DATABASE kinds", "DROP USER somebody"])


async def test_rows_of_a_large_table_are_named_and_only_few_are_fetched(cluster):
    follower = cluster.followers(await cluster.wait_writable())[0]
    await cluster.on_writable(
        [
            "CREATE TABLE demo.large (a VARCHAR(9) CHARSET latin1, b INT, c INT, PRIMARY KEY (a, b)) "
            "SELECT ELT(1 + seq DIV 15000, 'a', 'É', 'g', 'H') a, seq b, 0 c FROM demo.seq_1_to_50000"
        ]
    )
    await damage(cluster, follower, "UPDATE demo.large SET c = 7 WHERE b IN (5, 20001, 49000)")
    _, report, _ = await verify(cluster, "demo.large")
    [found] = report["differences"]
    assert (found["first_key"], found["last_key"], found["rows"]) == ("('a',5)", "('H',49000)", 3)
    assert report["rows"] == 50000
    async with writers_running(cluster, 2) as writers:
        code, _, words = await verify(cluster, "demo.large", "--repair")
    assert code == 0, words
    assert int(logged(cluster, follower, "repaired")[-1]["rows"]) < 100
    assert "('H',49000,7)" in saved_rows(cluster, follower)
    await assert_nothing_lost(cluster, writers)
    await cluster.on_writable(["DROP TABLE demo.large"])


async def test_repair_without_a_majority_needs_a_source(cluster):
    await cluster.on_writable(["CREATE TABLE demo.split SELECT 0 AS a"])
    for number in cluster.numbers:
        await damage(cluster, number, f"UPDATE demo.split SET a = {number}")
    code, _, words = await verify(cluster, "demo.split", "--repair")
    assert (code, "--from" in words) == (1, True)
    code, _, words = await verify(cluster, "demo.split", "--repair", "--from", "node-3")
    assert code == 0, words
    assert [await cluster.query(n, "SELECT a FROM demo.split") for n in cluster.numbers] == [((3,),)] * 3


async def test_what_cannot_be_compared_is_not_called_equal(cluster):
    code, _, words = await verify(cluster, "demo.`no'such`")
    assert (code, "no member has a database or table demo.no'such" in words) == (1, True)
    assert (await verify(cluster, "a.b.c"))[0] == 2
    await cluster.terminate(1)
    await cluster.wait_successor(1)
    code, report, _ = await verify(cluster, "demo")
    assert (code, report["differences"]) == (1, [])
    assert report["left_out"][0].startswith("node-1: ")
    cluster.launch(1)
    await cluster.wait_level()


async def test_data_under_repair_is_not_backed_up_even_if_its_node_does_not_respond(cluster, tmp_path):
    follower = cluster.followers(await cluster.wait_writable())[0]
    cluster.pause(follower, Part.NODE)
    path = cluster.node(follower).data_dir / RECORD_FILE
    before = path.read_bytes()
    path.write_bytes(encode_record(replace(decode_record(before), taken=True)))
    code, _, words = await wolfscale("backup", str(tmp_path / "backup"), *config_of(cluster, follower))
    path.write_bytes(before)
    cluster.resume(follower, Part.NODE)
    assert (code, "is in doubt" in words) == (1, True)
    await cluster.wait_level()


@pytest.mark.parametrize("path", ["/cluster/verify", "/cluster/leader"])
async def test_number_is_not_taken_for_a_request_without_fields(cluster, path):
    assert (await ask(cluster.node(1).endpoint, path, body=1.5)).status == 400


@pytest.mark.parametrize(("engine", "damaged"), [("InnoDB", [0]), ("InnoDB", [0, 1]), ("MyISAM", [1])])
async def test_wrong_index_is_named_and_rebuilt_on_leader_majority_or_follower(cluster, engine, damaged):
    leader = await cluster.wait_writable()
    wrong = [[leader, *cluster.followers(leader)][place] for place in damaged]
    await cluster.on_writable(
        [
            "CREATE TABLE demo.zoned (id INT PRIMARY KEY, at TIMESTAMP NULL, f FLOAT DEFAULT 1.2345678, "
            f"day DATE AS (DATE(at)), KEY (at), KEY (day)) ENGINE={engine}",
            "INSERT INTO demo.zoned (id, at) "
            "SELECT seq, '2026-02-01' + INTERVAL seq HOUR FROM demo.seq_1_to_99",
            "CREATE TABLE demo.zoned_too LIKE demo.zoned",
        ]
    )
    for number in wrong:
        await damage(
            cluster,
            number,
            "SET time_zone = '+09:17'",
            "ALTER TABLE zoned FORCE, ALTER f SET DEFAULT 1.2345678",
        )
    code, report, _ = await verify(cluster, "demo")
    [found] = report["differences"]
    assert (code, found["table"], found["kind"], found["index"]) == (1, "zoned", "index", "day")
    assert sorted(f"node-{number}" for number in wrong) in found["groups"]
    if wrong == [leader]:
        await cluster.wait_successor(leader)
        await cluster.wait_level()
    code, report, words = await verify(cluster, "demo.zoned", "--repair")
    assert code == 0, (words, report)
    assert "demo.zoned: the index day differs" in words
    assert ("99 rows were fetched" in words) == (engine == "MyISAM")
    sql = "SELECT MIN(id), MAX(id) FROM demo.zoned FORCE INDEX (day) WHERE day = '2026-02-03'"
    assert [await cluster.query(number, sql) for number in cluster.numbers] == [((48, 71),)] * 3
    await wait_sound(cluster)
    await cluster.on_writable(["DROP TABLE demo.zoned, demo.zoned_too"])
