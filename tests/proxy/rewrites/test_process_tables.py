"""information_schema.PROCESSLIST in a text: where it is a table, and what it is called then."""

import json
import re

import pytest

from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.cluster.processes import COLUMNS, NodeProcesses, Row, merged
from wolfscale.proxy.rewrites.process_tables import (
    for_classification,
    shows_processes,
    with_process_table,
    with_processes,
)
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.statement import Kind

MODE = LexerMode()
ROWS = with_process_table(b"SELECT 1 FROM information_schema.PROCESSLIST p", MODE, in_schema=False) or b""
TABLE = ROWS.removeprefix(b"SELECT 1 FROM ").removesuffix(b" p")


@pytest.mark.parametrize(
    ("sql", "sent"),
    [
        ("SELECT * FROM information_schema.PROCESSLIST", "SELECT * FROM {} PROCESSLIST"),
        (
            "select `ProcessList`.id from `information_schema` . `ProcessList` where 1",
            "select `ProcessList`.id from {} `ProcessList` where 1",
        ),
        (
            "SELECT a.ID FROM information_schema.processlist AS a, INFORMATION_SCHEMA.PROCESSLIST b",
            "SELECT a.ID FROM {} AS a, {} b",
        ),
        (
            "SELECT information_schema.processlist.id FROM information_schema.processlist ORDER BY 1",
            "SELECT processlist.id FROM {} processlist ORDER BY 1",
        ),
        (
            "SELECT (SELECT COUNT(*) FROM information_schema.PROCESSLIST), 1",
            "SELECT (SELECT COUNT(*) FROM {} PROCESSLIST) "
            "AS `(SELECT COUNT(*) FROM information_schema.PROCESSLIST)` , 1",
        ),
        (
            "INSERT INTO log SELECT ID FROM information_schema.PROCESSLIST; SELECT 'processlist'",
            "INSERT INTO log SELECT ID FROM {} PROCESSLIST; SELECT 'processlist'",
        ),
    ],
)
def test_table_gets_the_list_in_its_place(sql: str, sent: str) -> None:
    assert with_process_table(sql.encode(), MODE, in_schema=False) == sent.encode().replace(b"{}", TABLE)


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT 'information_schema.PROCESSLIST'",
        "SELECT * FROM processlist",
        "SELECT * FROM mine.processlist",
        "CREATE VIEW v AS SELECT * FROM information_schema.PROCESSLIST",
        "CREATE PROCEDURE p() BEGIN SELECT 1; SELECT * FROM information_schema.PROCESSLIST; END",
        "SHOW COLUMNS FROM information_schema.PROCESSLIST",
        "SELECT * FROM information_schema.INNODB_TRX JOIN information_schema.PROCESSLIST p ON 1",
        "SELECT * FROM information_schema.PROCESSLIST WHERE ID = IS_USED_LOCK('a')",
    ],
)
def test_other_texts_stay_as_they_are(sql: str) -> None:
    assert with_process_table(sql.encode(), MODE, in_schema=False) is None


def test_table_has_the_columns_of_its_version() -> None:
    sql = b"SELECT * FROM information_schema.PROCESSLIST"
    for version, newer in (
        (101100, []),
        (110400, [b"SENT_ROWS"]),
        (110800, [b"SENT_ROWS", b"TMP_SPACE_USED"]),
    ):
        sent = with_process_table(sql, LexerMode(server_version=version), in_schema=False) or b""
        assert re.findall(rb"SENT_ROWS|TMP_SPACE_USED", sent) == newer


def test_table_needs_no_schema_where_that_is_the_default() -> None:
    sql = b"SELECT processlist.ID FROM PROCESSLIST"
    assert with_process_table(sql, MODE, in_schema=True) == (
        b"SELECT processlist.ID FROM " + TABLE + b" PROCESSLIST"
    )


def test_show_is_known_in_both_forms() -> None:
    assert [
        shows_processes(sql, MODE)
        for sql in (b"show processlist;", b"SHOW /* all */ FULL PROCESSLIST", b"SHOW PROCESSLIST x")
    ] == [False, True, None]


def test_query_over_the_list_is_a_read_only_query_with_rows_in_any_sql_mode() -> None:
    assert Classifier().classify(for_classification(ROWS, MODE), MODE).kind is Kind.READ
    rows: list[Row] = [["1", "o'\\"]]
    filled = with_processes(ROWS, rows)
    assert b"X'" + json.dumps(rows).encode().hex().encode() + b"'" in filled


def _thread(id: int, user: str, command: str = "Sleep", state: str = "", info: str | None = None) -> Row:
    known = {"ID": str(id), "USER": user, "COMMAND": command, "STATE": state, "INFO": info, "QUERY_ID": "9"}
    return [known.get(name, "0") for name in COLUMNS]


def _session(id: int, **known: str) -> dict[str, str]:
    names = ("User", "Host", "Db", "Command", "Time", "State", "Info", "Runs_on", "Leader_id")
    return {"Id": str(id)} | dict.fromkeys(names, "") | {"Command": "Sleep", "Time": "5"} | known


def test_each_session_has_one_row_with_what_its_server_knows() -> None:
    busy = {"Command": "Query", "Info": "SELECT ...", "State": "Running on n"}
    leader = NodeProcesses(
        node="m",
        leads=True,
        sessions=[_session(2000, Server="m", Reader_id="3", Leader_id="4", Runs_on="leader", **busy)],
        threads=[
            _thread(3, "a"),
            _thread(4, "a", "Query", "Updating", "UPDATE t"),
            _thread(5, "b"),
            _thread(6, "event_scheduler", "Daemon"),
        ],
    )
    follower = NodeProcesses(
        node="n",
        sessions=[
            _session(1000, Server="n", Reader_id="4", Leader_id="5", Runs_on="this node", **busy),
            _session(3000, Server="n", Reader_id="8"),
            _session(4000, **busy | {"State": "Waiting for a leader"}),
        ],
        threads=[_thread(4, "b", "Query", "Sending data", "SELECT whole"), _thread(9, "root")],
    )
    rows = [dict(zip(COLUMNS, row, strict=True)) for row in merged([leader, follower]).rows]
    assert [(row["ID"], row["COMMAND"], row["STATE"], row["INFO"]) for row in rows] == [
        ("6", "Daemon", "", None),
        ("1000", "Query", "Sending data", "SELECT whole"),
        ("2000", "Query", "Updating", "UPDATE t"),
        ("3000", "Sleep", "", None),
        ("4000", "Query", "Waiting for a leader", "SELECT ..."),
    ]
