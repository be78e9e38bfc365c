"""SHOW WOLFSCALE SESSIONS merges what the proxies of all nodes report, whatever their release."""

from wolfscale.proxy.cluster.processes import POOLED, NodeProcesses, merged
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
