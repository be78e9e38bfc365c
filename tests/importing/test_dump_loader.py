"""A dump gives what `mariadb < dump` gives on a plain server, or its fault is named."""

import subprocess

import pytest

from tests.importing.exports import generated
from tests.support.followed import contents
from tests.support.mariadb import ScratchMariaDB
from tests.support.seeds import chance_from
from wolfscale.importing.dump.file import DumpFile
from wolfscale.importing.dump.loader import Loader
from wolfscale.importing.errors import ImportFailed
from wolfscale.mysql.client import DEFAULT_CAPABILITIES
from wolfscale.mysql.constants import Capability

pytestmark = pytest.mark.mariadb

NAME = "my-shop"
ANEW = f"DROP DATABASE IF EXISTS `{NAME}`", f"CREATE DATABASE `{NAME}`"
TABLE = b"CREATE TABLE t (v TEXT) CHARSET utf8mb4;\n"


@pytest.fixture(scope="module")
def server():
    with ScratchMariaDB(arguments=["--innodb-flush-log-at-trx-commit=0"]) as server:
        yield server


def run(server, program, character_set, *options, data=b""):
    login = "--no-defaults", "-uroot", f"-S{server.socket_path}", f"--default-character-set={character_set}"
    return subprocess.check_output([program, *login, *options, NAME], input=data)


def loaded_plainly(server, data, character_set):
    server.execute(*ANEW)
    run(server, "mariadb", character_set, data=data)
    return contents(server.execute, NAME)


async def loaded(server, data, character_set=None):
    server.execute(*ANEW)
    (path := server.directory / "dump").write_bytes(data)
    capabilities = DEFAULT_CAPABILITIES | Capability.MULTI_STATEMENTS
    async with await server.connect(database=NAME, capabilities=capabilities) as session:
        with path.open("rb") as file:
            await Loader(session, DumpFile(file, "dump")).load(lambda *_: None, character_set)
    return contents(server.execute, NAME)


@pytest.mark.parametrize("seed", range(40))
async def test_generated_export_gives_what_the_client_gives(server, seed):
    export = generated(chance_from(seed), NAME)
    wanted = loaded_plainly(server, export.data, export.character_set)
    assert await loaded(server, export.data, None if export.is_named else export.character_set) == wanted


@pytest.mark.parametrize(
    ("character_set", "option"),
    [("utf8mb4", "--compact"), ("sjis", "--no-autocommit"), ("gbk", "--skip-comments"), ("binary", "--opt")],
)
async def test_output_of_mariadb_dump_gives_what_its_server_had(server, character_set, option):
    server.execute(
        *(*ANEW, f"USE `{NAME}`", TABLE.decode(), "INSERT INTO t VALUES ('表'), ('淺'), ('''\r\n')"),
        "CREATE TABLE b (b BLOB) SELECT UNHEX(HEX(seq * 257 + 33088)) AS b FROM seq_0_to_120",
        "INSERT INTO b VALUES (x'955c27000d0a'), (x'8127'), (x'5c95')",
        "CREATE SEQUENCE s",
        "CREATE PROCEDURE p() BEGIN -- it's kept\n SELECT 'é\r\n'; /* too; */ END",
        "CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW SET NEW.v = /* kept */ '表'",
        "CREATE VIEW w AS SELECT * FROM t",
    )
    wanted = contents(server.execute, NAME)
    assert await loaded(server, run(server, "mariadb-dump", character_set, "--routines", option)) == wanted


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b"INSERT INTO t VALUES (1), (2)", "truncated: it ends within the statement or comment of line 2"),
        (b"-- Adminer 4.8.1\n", "truncated: line 2 opens a dump of Adminer"),
        (b"BEGIN;\nINSERT INTO t VALUES (1);\nDO 0;", "without a COMMIT, so the rows from line 3"),
        (b"INSERT INTO t VALUES ('caf\xe9');", "give --default-character-set"),
        (b"SET sql_mode = '';\nINSERT INTO t VALUES ('caf\xe9');", "line 3.*give --default-character-set"),
        (b"INSERT INTO t VALUES ('\x95\\');", "give --default-character-set"),
        (b"/*\n*/ NONSENSE;", r"ERROR 1064 \(42000\) at line 3"),
    ],
)
async def test_fault_is_named_with_its_line(server, data, cause):
    with pytest.raises(ImportFailed, match=cause):
        await loaded(server, TABLE + data)


@pytest.mark.parametrize("command", ["\\! touch {}.made", "system touch {}.made", "source {}", "\\. {}"])
async def test_dump_reaches_no_shell_and_no_file(server, tmp_path, command):
    (other := tmp_path / "other").write_bytes(TABLE)
    with pytest.raises(ImportFailed, match="may not use the client's commands"):
        await loaded(server, f"{command.format(other)}\n;\n".encode())
    assert (list(tmp_path.iterdir()), server.execute(f"SHOW TABLES FROM `{NAME}`")) == ([other], ())
