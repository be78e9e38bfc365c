"""An undo helps with what ORMs do: a migration row by row, `updated_at`, and fixtures."""

import re
import shlex

import pytest
import trio

from tests.end_to_end.undo.column_values import ALL_VALUES
from tests.end_to_end.undo.mistakes import LENIENT, commit, undo, undo_all
from tests.support.cluster.clients import ACCOUNT, PASSWORD
from tests.support.cluster.commands import run
from tests.support.cluster.comparing import assert_identical
from wolfscale.backup.undo.inverse import take_steps
from wolfscale.cli.common.exits import Exit
from wolfscale.replication.lifecycle.first_database import password_hash, replica_statement

pytestmark = pytest.mark.cluster

SETTINGS = {"database": {"snapshot_isolation": True}}
NEW = ("CREATE OR REPLACE DATABASE demo COLLATE utf8mb4_general_ci", "USE demo")
USERS = (
    *NEW,
    "CREATE TABLE users (id INT PRIMARY KEY, name VARCHAR(20), visits INT, updated_at INT)",
    "INSERT INTO users SELECT seq, 'ann', 0, 0 FROM seq_1_to_10",
)
ROWS = "SELECT * FROM users"


@pytest.fixture(autouse=True)
def own_directory(tmp_path, monkeypatch):
    monkeypatch.setenv("SQLITE_TMPDIR", str(tmp_path))


def save(key, name="name", visits="visits"):
    return f"UPDATE users SET name = {name}, visits = {visits}, updated_at = updated_at + 1 WHERE id = {key}"


async def client(cluster, program, *arguments, **options):
    port = cluster.node(1).mysql_port
    command = [program, "--no-defaults", "--skip-ssl", "-h127.0.0.1", f"-P{port}", *arguments]
    return (await trio.run_process(command, capture_stdout=True, **options)).stdout.decode(errors="replace")


async def test_migration_is_told_from_the_application_and_undone_with_one_preview(cluster):
    *_, ((first,),) = await run(cluster, 1, [*USERS, "SELECT @@last_gtid"])
    for key in range(1, 11):
        await run(cluster, 1, [save(key, name="UPPER(name)"), save(11 - key, visits="visits + 1")])
    last = await commit(cluster, save(1, visits="visits + 1"))
    await cluster.wait_level()
    for options in (("--column", "NAME"), ("--text", "=  upper(")):
        _, said = await undo(cluster, "find", "--since", "10 minutes ago", "--table", "users", *options)
        lines = [line.split(None, 3)[3] for line in said.splitlines() if "UPDATE demo" in line][-10:]
        # The log may have a statement only up to its first value.
        wanted = "UPDATE demo.users: 1 row (name, updated_at)  UPDATE users SET name = UPPER(name), visits"
        assert [line[: len(wanted)] for line in lines] == [wanted] * 10
        assert ("--text can miss changes" in said) == ("--text" in options)

    arguments = (f"{first}..{last}", "--table", "users", "--column", "NAME", "--yes")
    code, said = await undo(cluster, *arguments)
    assert (code, "In conflict: 5 rows" in said, "--keep" in said) == (Exit.FAILED, True, True), said
    for words in ("10 transactions in", "All changes are already undone."):
        code, said = await undo(cluster, *arguments, "--keep", "users.updated_at")
        assert (code, words in said) == (Exit.OK, True), said
    dated = [(1, "ann", 2, 3), *((key, "ann", 1, 2 if key <= 5 else 1) for key in range(2, 11))]
    assert await run(cluster, 1, [ROWS]) == [tuple(dated)]
    await assert_identical(cluster)


async def test_period_selects_by_time_and_names_the_ddl_that_stays(cluster):
    await run(cluster, 1, USERS)
    soon = "SET timestamp = UNIX_TIMESTAMP() + {}".format
    for key, seconds in ((1, 100), (2, 200), (3, 300)):
        await run(cluster, 1, [soon(seconds), save(key, name="'x'"), f"CREATE INDEX i{key} ON users (name)"])
    [((since, until),)] = await run(
        cluster, 1, ["SELECT UTC_TIMESTAMP() + INTERVAL 150 SECOND, UTC_TIMESTAMP() + INTERVAL 250 SECOND"]
    )
    code, said = await undo(cluster, "--since", f"{since}Z", "--until", f"{until}Z", "--yes")
    assert (code, said.splitlines()[-1]) == (Exit.OK, "Undone, except for 1 DDL statement"), said
    assert await run(cluster, 1, ["SELECT id FROM users WHERE name = 'x' ORDER BY id"]) == [((1,), (3,))]


async def test_kept_column_stays_only_where_a_later_change_has_set_it(cluster):
    await run(cluster, 1, USERS)
    gtid = await commit(cluster, "UPDATE users SET name = 'x', visits = 7")
    await commit(cluster, save(1), save(2, visits="8"), save(3, visits="8"), save(3, visits="7"))
    assert (await undo_all(cluster, gtid, kept=["visits"]))[1:] == (0, 0)
    found = await run(cluster, 1, ["SELECT name, visits FROM users WHERE id <= 4"])
    assert found == [tuple(("ann", visits) for visits in (0, 8, 7, 0))]


async def test_file_has_every_value_that_is_left_out_whole(cluster):
    schema, mistake, later = [*NEW, LENIENT], [], []
    odd = {"TEXT CHARACTER SET cp1250": ("x'81'", "'a'"), "VARCHAR(9)": (r"'a\r\nb'", r"'\\r'")}
    for number, (kind, values) in enumerate((ALL_VALUES | odd).items()):
        rows = ", ".join(f"({key}, {value}, 0)" for key, value in enumerate((*values, "NULL") * 2))
        schema.append(f"CREATE TABLE t{number} (id INT PRIMARY KEY, v {kind} NULL, n INT)")
        schema.append(f"INSERT INTO t{number} VALUES {rows}")
        mistake += [
            f"DELETE FROM t{number} WHERE id > {len(values)}",
            f"UPDATE t{number} SET v = NULL, n = 1",
        ]
        later += [f"INSERT INTO t{number} (id) SELECT seq FROM seq_{len(values) + 1}_to_99"]
        later += [f"DELETE FROM t{number} WHERE n IS NULL", f"UPDATE t{number} SET n = 2"]
    checksum = f"CHECKSUM TABLE {', '.join(f't{number}' for number in range(len(ALL_VALUES | odd)))}"
    *_, wanted = await run(cluster, 1, [*schema, checksum])
    gtid = await commit(cluster, *mistake)
    await commit(cluster, *later)
    code, said = await undo(cluster, gtid, "--leave-conflicts", "--yes")
    file = trio.Path(re.fullmatch(r"Undone, except for \d+ rows, written to (\S+)", said.splitlines()[-1])[1])
    assert (code, (await file.stat()).st_mode & 0o777) == (Exit.OK, 0o600)
    await client(cluster, "mariadb", f"-u{ACCOUNT}", f"-p{PASSWORD}", stdin=await file.read_bytes())
    await file.unlink()
    assert await run(cluster, 1, [checksum]) == [wanted]


async def test_rows_that_a_trigger_has_written_to_another_engine_are_named(cluster):
    audit = "CREATE TRIGGER audit AFTER UPDATE ON users FOR EACH ROW INSERT INTO journal VALUES (NEW.id)"
    *_, wanted = await run(cluster, 1, [*USERS, "CREATE TABLE journal (id INT) ENGINE=Aria", audit, ROWS])
    _, ((gtid,),) = await run(cluster, 1, ["UPDATE users SET name = ''", "SELECT @@last_gtid"])
    code, said = await undo(cluster, gtid, "--yes")
    assert (code, "nothing was changed" in said, "demo.journal" in said) == (Exit.FAILED, True, True), said
    code, said = await undo(cluster, gtid, "--leave-conflicts", "--yes")
    assert (code, said.splitlines()[-1]) == (
        Exit.OK,
        "Undone, except for any rows in demo.journal (not InnoDB)",
    )
    assert await run(cluster, 1, [ROWS]) == [wanted]


async def test_clients_that_update_parents_do_not_stop_an_undo_under_snapshot_isolation(cluster, monkeypatch):
    async def beside_a_client(*arguments, **options):
        await run(cluster, 1, ["UPDATE users SET visits = visits + 1"])
        return await take_steps(*arguments, **options)

    await run(cluster, 1, [*USERS, "CREATE TABLE tags (id INT PRIMARY KEY REFERENCES users (id), a INT)"])
    await run(cluster, 1, ["INSERT INTO tags SELECT id, 0 FROM users"])
    gtid = await commit(cluster, "DELETE FROM tags WHERE id > 1", "UPDATE tags SET a = 1")
    monkeypatch.setattr("wolfscale.backup.undo.workplace.take_steps", beside_a_client)
    await undo_all(cluster, gtid)
    assert await run(cluster, 1, ["SELECT COUNT(*) FROM tags WHERE a = 0"]) == [((10,),)]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("DO 0", "ALTER TABLE users DROP visits"),
        ("CREATE TABLE tags (id INT PRIMARY KEY REFERENCES users (id) ON DELETE CASCADE)", "DO 0"),
    ],
)
async def test_refusal_names_a_command_that_shows_the_old_values_without_a_backup(cluster, before, after):
    await cluster.on_writable([replica_statement("outside", password_hash("secret"))])
    await run(cluster, 1, [*USERS, before])
    gtid = await commit(cluster, "DELETE FROM users WHERE id = 7")
    await run(cluster, 1, [after])
    code, said = await undo(cluster, gtid, "--yes")
    assert (code, "--from DIRECTORY" in said) == (Exit.FAILED, True), said
    program, *arguments = shlex.split(re.search("mariadb-binlog.*", said)[0])
    assert arguments[1:8] == ["-h", "HOST", "-P", "PORT", "-u", "SUPERUSER", "-p"]
    shown = await client(cluster, program, arguments[0], "-uoutside", "-psecret", *arguments[8:])
    assert "DELETE FROM `demo`.`users`\n### WHERE\n###   @1=7\n###   @2='ann'" in shown
