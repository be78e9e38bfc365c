"""Row events as a real server writes them, and cut to pieces."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.mariadb import ScratchMariaDB
from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.events import thread_of_group
from wolfscale.mysql.binlog.header import EventType, build_event, parse_header
from wolfscale.mysql.binlog.rows import ChangedRows, changed_rows, row_images
from wolfscale.mysql.mariadb_versions import parse_version

ALL_TYPES = {
    **dict.fromkeys(("TINYINT", "SMALLINT", "MEDIUMINT", "INT", "BIGINT UNSIGNED"), "7"),
    **dict.fromkeys(("FLOAT", "DOUBLE", "DECIMAL(30,11)", "DECIMAL(9,0)", "DECIMAL(5,5)"), "0.25"),
    **dict.fromkeys(("DATE", "DATETIME", "DATETIME(3)", "TIMESTAMP(6)", "TIMESTAMP"), "'2026-01-02'"),
    **dict.fromkeys(("TIME", "TIME(1)", "TIME(6)"), "'11:12:13'"),
    **dict.fromkeys(("CHAR(3)", "CHAR(255) CHARACTER SET utf8mb4", "VARCHAR(10)", "VARCHAR(300)"), "'a'"),
    **dict.fromkeys(("TINYTEXT", "TEXT", "MEDIUMTEXT", "LONGTEXT", "BLOB", "BINARY(5)"), "'a'"),
    **dict.fromkeys(("ENUM('a','b')", "SET('a','b')", "VARBINARY(9)", "VARCHAR(70) COMPRESSED"), "'b'"),
    "TEXT COMPRESSED": "REPEAT('ab', 300)",
    "BIT(1)": "1",
    "BIT(13)": "1",
    "YEAR": "2026",
    "JSON": "'[1]'",
    "POINT": "POINT(1, 2)",
    "INET6": "'::1'",
    "UUID": "'6ccd780c-baba-1026-9564-5b8c656024db'",
}


class Writer:
    """A server with a binary log, read as far as it goes."""

    def __init__(self, server: ScratchMariaDB) -> None:
        self._server = server
        [(directory, self.version)] = server.execute("SELECT @@datadir, VERSION()")
        self._file = Path(directory) / "bin.000001"

    def write(self, *statements: str) -> bytes:
        """The events that these statements log."""
        before = self._file.stat().st_size
        self._server.execute(*statements)
        return self._file.read_bytes()[before:]

    def rows(self, *statements: str) -> list[ChangedRows]:
        return list(changed_rows(self.write(*statements)))


@pytest.fixture(scope="module")
def writer() -> Iterator[Writer]:
    server = ScratchMariaDB(arguments=("--log-bin=bin", "--binlog-format=row"))
    server.start()
    server.execute(
        "CREATE DATABASE demo", "CREATE TABLE demo.t (v CHAR(9), id INT AUTO_INCREMENT PRIMARY KEY)"
    )
    yield Writer(server)
    server.remove()


@pytest.mark.mariadb
def test_rows_are_counted_and_integers_read(writer: Writer) -> None:
    [inserted] = writer.rows("INSERT INTO demo.t (v) VALUES ('one'), (NULL), ('three')")
    assert (inserted.table.schema, inserted.table.name) == ("demo", "t")
    assert (inserted.type, inserted.count) == (EventType.WRITE_ROWS, 3)
    assert [inserted.integer(column) for column in range(3)] == [None, 1, None]
    [updated] = writer.rows("UPDATE demo.t SET v = 'two' WHERE id > 1")
    assert (updated.type, updated.count, updated.integer(1)) == (EventType.UPDATE_ROWS, 2, 2)
    [deleted] = writer.rows("DELETE FROM demo.t")
    assert (deleted.type, deleted.count) == (EventType.DELETE_ROWS, 3)


@pytest.mark.mariadb
@pytest.mark.parametrize("image", ["FULL", "MINIMAL"])
def test_every_type_is_as_long_as_the_server_makes_it(writer: Writer, image: str) -> None:
    """Columns in both orders, with and without values: a wrong length would end in the wrong place."""
    for number, (kind, value) in enumerate(ALL_TYPES.items()):
        writer.write(f"CREATE OR REPLACE TABLE demo.one (a {kind}, id INT PRIMARY KEY, b {kind})")
        [found] = writer.rows(
            f"SET binlog_row_image = {image}",
            f"INSERT INTO demo.one VALUES ({value}, {number}, NULL), (NULL, 2000, {value})",
        )
        assert (found.count, found.integer(1)) == (2, number), kind
    columns = ", ".join(f"c{number} {kind} NULL" for number, kind in enumerate(ALL_TYPES))
    writer.write(f"CREATE OR REPLACE TABLE demo.every (id INT PRIMARY KEY, {columns}, last INT)")
    [found] = writer.rows(f"INSERT INTO demo.every VALUES (1, {', '.join(ALL_TYPES.values())}, 4711)")
    assert found.integer(len(ALL_TYPES) + 1) == 4711


@pytest.mark.mariadb
def test_compressed_events_are_refused_and_not_miscounted(writer: Writer) -> None:
    writer.write("CREATE TABLE demo.long (v TEXT)")
    with pytest.raises(BinlogError):
        writer.rows("SET GLOBAL log_bin_compress = 1", "INSERT INTO demo.long VALUES (REPEAT('x', 300))")
    writer.write("SET GLOBAL log_bin_compress = 0")


@pytest.mark.mariadb
def test_group_names_the_connection_that_wrote_it(writer: Writer) -> None:
    """Transactional groups do so from 11.5 on, DDL always."""
    logs_threads = (parse_version(writer.version) or (0, 0)) >= (11, 5)
    for statements in (
        ("INSERT INTO demo.t (v) VALUES ('x')",),
        ("CREATE OR REPLACE TABLE demo.other (id INT)",),
        (
            "XA START 'name', 'branch'",
            "INSERT INTO demo.t (v) VALUES ('y')",
            *(f"XA {end} 'name', 'branch'" for end in ("END", "PREPARE", "COMMIT")),
        ),
    ):
        events = writer.write("CREATE OR REPLACE TABLE demo.who AS SELECT CONNECTION_ID() AS id", *statements)
        found, start = set(), 0
        while start < len(events):
            header = parse_header(events, start)
            if header.type == EventType.GTID:
                found.add(thread_of_group(events[start:]))
            start += header.length
        [(connection,)] = writer._server.execute("SELECT id FROM demo.who")
        defines = statements[0].startswith("CREATE")
        assert found == ({connection} if logs_threads or defines else {connection, None})


@given(
    st.binary(max_size=300) | st.binary(max_size=20).map(b"\x02\x03".__add__),
    st.integers(0, 255),
    st.sampled_from([19, 23, 24, 25, 162]),
)
def test_anything_else_is_an_error_of_its_own(body: bytes, flags: int, kind: int) -> None:
    table = build_event(19, bytes(8) + b"\x01d\x00\x01t\x00\x02\x03\x0f\x02\x0a\x00\x03", server_id=1)
    events = table + build_event(kind, bytes(8) + body, server_id=1, flags=flags)
    with suppress(BinlogError):
        rows = row_images(table, events[len(table) :])[2]
        assert body.endswith(b"".join(image for row in rows for image in row))
    try:
        for found in changed_rows(events):
            found.integer(0)
        thread_of_group(events[len(table) :])
    except BinlogError:
        pass
