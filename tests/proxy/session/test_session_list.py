"""SHOW WOLFSCALE SESSIONS merges what the proxies of all nodes report, whatever their release."""

import cProfile
from types import CodeType

from wolfscale.mysql.buffer import lenenc_bytes
from wolfscale.mysql.results import parse_text_row
from wolfscale.proxy.cluster.processes import COLUMNS, NEWER_COLUMNS, POOLED, NodeProcesses, merged
from wolfscale.proxy.session.admin.session_list import SESSION_COLUMNS, session_row

RELEASED = {
    "Id": "7",
    "User": "app",
    "Host": "h",
    "Db": "",
    "Command": "Query",
    "Time": "0",
    "State": "",
    "Info": "SELECT 1",
    "Runs_on": "this node",
    "Connected_seconds": "1",
    "Leader_id": "",
}


def test_released_columns_keep_their_positions():
    assert SESSION_COLUMNS[: len(RELEASED)] == tuple(RELEASED)


def test_session_of_an_older_release_shows_what_is_known():
    sessions = [RELEASED | {"Server": "b.1f", "Reader_id": "9"}, RELEASED | {"Id": "8", POOLED: ""}]
    [session] = merged([NodeProcesses(node="b.1f", sessions=sessions)]).sessions
    assert session_row(session, "a.2e") == [*RELEASED.values(), "b", "b", "unknown", "unknown", "b", "9"]


def test_process_list_takes_the_node_few_calls_for_each_session():
    """The node reads and merges the list in the loop that carries every commit."""
    ids = [str(number) for number in range(1, 201)]
    columns = tuple(name for name in COLUMNS if name not in NEWER_COLUMNS)
    payloads = [lenenc_bytes(id.encode()) * len(columns) for id in ids]
    idle = RELEASED | {"Command": "Sleep", "Info": "", "Runs_on": "", "Server": "b.1f"}
    sessions = [idle | {"Id": id, "Reader_id": id} for id in ids]
    with cProfile.Profile() as profile:
        threads = [list(map(bytes.decode, parse_text_row(payload, len(columns)))) for payload in payloads]
        rows = merged([NodeProcesses(node="b.1f", sessions=sessions, columns=columns, threads=threads)]).rows
    assert rows[6] == [
        *("7", "app", "h", None, "Sleep", "0", "", None, "0.000", "0", "0", "0.000"),
        *("7", "7", "7", "0", "7", "7", "0"),
    ]
    calls = sum(entry.callcount for entry in profile.getstats() if isinstance(entry.code, CodeType))
    assert calls < 10 * len(ids)
