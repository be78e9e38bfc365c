"""This module merges the sessions of all nodes into one information_schema.PROCESSLIST, without I/O.

A session has one connection to the leader's MariaDB and one to the server that it reads from. The proxy knows
what the session is doing, and the server that runs a statement knows its progress. Each node reports both its
proxies' sessions and its server's threads.
"""

from collections.abc import Mapping, Sequence
from operator import itemgetter

import msgspec

from wolfscale.mysql.binlog.statement_tag import without_tag
from wolfscale.proxy.cluster.node_names import node_name

COLUMNS = (
    *("ID", "USER", "HOST", "DB", "COMMAND", "TIME", "STATE", "INFO", "TIME_MS", "STAGE", "MAX_STAGE"),
    *("PROGRESS", "MEMORY_USED", "MAX_MEMORY_USED", "EXAMINED_ROWS", "SENT_ROWS", "QUERY_ID", "TID"),
    "TMP_SPACE_USED",
)
"""PROCESSLIST has these columns in this order, apart from INFO_BINARY, which repeats INFO."""
NEWER_COLUMNS = {"SENT_ROWS": 110300, "TMP_SPACE_USED": 110500}
"""These PROCESSLIST columns exist only from the given server versions on."""
MAX_TEXT = 1 << 16
"""A process list shows at most this many characters of one statement."""
ALL_TEXTS = 1 << 20
"""After this many characters of statements in a list, each further one is cut as in SHOW PROCESSLIST."""
SHORT_TEXT = 100
POOLED = "Spare"
"""This key marks a session row that stands for a pooled connection to the leader."""
REPLAYABLE = "Replayable"
"""This key of a session row is not empty if the proxy could repeat the session's work on another leader."""
ON_CHOSEN = "chosen node"
"""A session has this `Runs_on` while the node that `wolfscale_node` names runs its statement."""

Row = list[str | None]
"""A process list row has one value for each of `COLUMNS`."""

_ID, _USER, _INFO = COLUMNS.index("ID"), COLUMNS.index("USER"), COLUMNS.index("INFO")
_COMMAND, _QUERY_ID = COLUMNS.index("COMMAND"), COLUMNS.index("QUERY_ID")
_MEMORY_USED = COLUMNS.index("MEMORY_USED")
_NO_PROGRESS = ("0", "0", "0.000")
_NO_THREAD = ("0",) * len(COLUMNS)


class NodeProcesses(msgspec.Struct, frozen=True, kw_only=True):
    """One node reports its proxies' sessions and its server's threads for the process list.

    Attributes:
        node: the node's id.
        leads: the node is the leader.
        sessions: the sessions of the proxies that follow the node, as `Session.described` returns them.
        columns: the columns of its MariaDB's PROCESSLIST table.
        threads: the rows of that table, without the node's own connections.
    """

    node: str
    leads: bool = False
    sessions: list[dict[str, str]] = []
    columns: tuple[str, ...] = COLUMNS
    threads: list[Row] = []

    @property
    def by_id(self) -> dict[str, Row]:
        """Return the server's threads by id, each padded to all of `COLUMNS`."""
        pick = itemgetter(*(self.columns.index(name) if name in self.columns else -1 for name in COLUMNS))
        rows = (list(pick([*thread, "0"])) for thread in self.threads)
        return {row[_ID] or "": row for row in rows}


class Processes(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster's process list has a row for each session on any node.

    Attributes:
        rows: the rows, ordered by id.
        silent: the names of the members that did not report their sessions.
        places: by session id, the node that runs the session's statement and the connection id there.
        sessions: the sessions as their proxies describe them, ordered by id; empty unless asked for.
    """

    rows: list[Row]
    silent: list[str] = []
    places: dict[str, tuple[str, str]] = {}
    sessions: list[dict[str, str]] = []

    def of(self, user: str) -> list[Row]:
        """Return the process list rows of one user."""
        return [row for row in self.rows if row[_USER] == user]

    def running(self, query_id: int) -> list[int]:
        """Return the ids of the sessions that run this query id; each server numbers its own queries."""
        return [
            int(row[_ID] or 0)
            for row in self.rows
            if row[_QUERY_ID] == str(query_id) and row[_COMMAND] != "Sleep"
        ]


def merged(told: Sequence[NodeProcesses], unresponsive: Sequence[str] = ()) -> Processes:
    """Merge the nodes' reports into a row for each session and for each other thread on the leader.

    The other threads are events, direct clients, and sessions of proxies that did not report. Their rows keep
    the leader's connection ids.
    """
    threads = {(node.node, id): row for node in told for id, row in node.by_id.items()}
    leader = next((node.node for node in told if node.leads), "")
    rows: dict[str, Row] = {}
    places = {}
    ids = {node_name(node.node): node.node for node in told}
    proxied = set()
    for session in (session for node in told for session in node.sessions):
        on_leader = (leader, session["Leader_id"])
        reading = (session.get("Server", ""), session.get("Reader_id", ""))
        chosen = (ids.get(session.get("Chosen_node", ""), ""), session.get("Chosen_id", ""))
        proxied |= {on_leader, reading, chosen}
        if POOLED in session:
            continue
        runs_on_leader = session["Runs_on"] == "leader" or reading not in threads
        place = on_leader if runs_on_leader else reading
        if session["Runs_on"] == ON_CHOSEN:
            place = chosen
        rows[session["Id"]] = _row(session, threads.get(place))
        if session["Runs_on"]:
            places[session["Id"]] = place
    for (node, id), row in threads.items():
        if node == leader and (node, id) not in proxied:
            rows.setdefault(id, row)
    listed = _shortened([rows[id] for id in sorted(rows, key=int)])
    sessions = [{"Node": node.node} | row for node in told for row in node.sessions if POOLED not in row]
    sessions.sort(key=lambda session: int(session["Id"]))
    return Processes(rows=listed, silent=list(unresponsive), places=places, sessions=sessions)


def by_leader_connection(told: Sequence[NodeProcesses], leader: str) -> dict[str, dict[str, str]]:
    """Return the sessions by the ids of their connections to the leader's MariaDB, for writes or reads."""
    rows = [row for node in told for row in node.sessions if POOLED not in row]
    readers = {row["Reader_id"]: row for row in rows if row.get("Server") == leader}
    return readers | {row["Leader_id"]: row for row in rows if row["Leader_id"]}


def is_ambiguous(told: Sequence[NodeProcesses], number: int) -> bool:
    """Return whether a number is one session's id and also another client's connection id on the leader."""
    id = str(number)
    rows = [row for node in told for row in node.sessions]
    pooled = [row for row in rows if POOLED in row]
    named = [row for row in rows if POOLED not in row and row["Id"] == id]
    is_on_leader = any(node.leads and id in node.by_id for node in told)
    return bool(named) and is_on_leader and all(row["Leader_id"] != id for row in named + pooled)


def _row(session: Mapping[str, str], thread: Row | None) -> Row:
    """Build a process list row from the proxy's view of a session and the server's view of its thread."""
    client = session["Id"], session["User"], session["Host"], session["Db"] or None
    command, time = session["Command"], session["Time"]
    if command != "Sleep" and thread is not None and thread[_COMMAND] != "Sleep":
        return [*client, *thread[_COMMAND:]]
    # The session is waiting in the proxy, or for the client's next statement.
    state = session["State"] if command != "Sleep" and session["Runs_on"] == "" else ""
    activity = command, time, state, session["Info"] or None, f"{time}.000"
    return [*client, *activity, *_NO_PROGRESS, *(thread or _NO_THREAD)[_MEMORY_USED:]]


def _shortened(rows: list[Row]) -> list[Row]:
    left = ALL_TEXTS
    for row in rows:
        text = row[_INFO]
        if text is not None:
            row[_INFO] = text = without_tag(text)[: MAX_TEXT if left > 0 else SHORT_TEXT]
            left -= len(text)
    return rows
