"""The sessions of the whole cluster as information_schema.PROCESSLIST shows one server's (pure).

A client's session has a connection to the leader's MariaDB and one to that of the node it reads at. What it
does the proxy knows; how far a statement is, the server that runs it. Each node tells both of its own.
"""

from collections.abc import Mapping, Sequence

import msgspec

COLUMNS = (
    *("ID", "USER", "HOST", "DB", "COMMAND", "TIME", "STATE", "INFO", "TIME_MS", "STAGE", "MAX_STAGE"),
    *("PROGRESS", "MEMORY_USED", "MAX_MEMORY_USED", "EXAMINED_ROWS", "SENT_ROWS", "QUERY_ID", "TID"),
    "TMP_SPACE_USED",
)
"""Those of the table in its order, but for INFO_BINARY, which is INFO again."""
NEWER_COLUMNS = {"SENT_ROWS": 110300, "TMP_SPACE_USED": 110500}
"""Those that older servers than these do not have."""
MAX_TEXT = 1 << 16
"""Characters of one statement."""
ALL_TEXTS = 1 << 20
"""Characters of all statements of a list; beyond that each is cut to what SHOW PROCESSLIST shows."""
SHORT_TEXT = 100
SPARE = "Spare"
"""The key that a connection to the leader without a session has, among the rows of sessions."""

Row = list[str | None]
"""As many values as `COLUMNS`."""

_ID, _USER, _INFO = COLUMNS.index("ID"), COLUMNS.index("USER"), COLUMNS.index("INFO")
_COMMAND, _QUERY_ID = COLUMNS.index("COMMAND"), COLUMNS.index("QUERY_ID")


class NodeProcesses(msgspec.Struct, frozen=True, kw_only=True):
    """What one node knows.

    Attributes:
        node: its id.
        leads: whether its MariaDB is the leader's.
        sessions: those of the proxies that follow it, as `Session.described`.
        columns: of the table PROCESSLIST of its MariaDB.
        threads: rows of that, without the node's own.
    """

    node: str
    leads: bool = False
    sessions: list[dict[str, str]] = []
    columns: tuple[str, ...] = COLUMNS
    threads: list[Row] = []

    @property
    def by_id(self) -> dict[str, Row]:
        """The threads with all of `COLUMNS`."""
        known = [dict(zip(self.columns, row, strict=True)) for row in self.threads]
        return {row["ID"] or "": [row.get(name, "0") for name in COLUMNS] for row in known}


class Processes(msgspec.Struct, frozen=True, kw_only=True):
    """The list.

    Attributes:
        rows: by id.
        silent: names of members that did not tell theirs.
        places: of sessions whose statement a server runs, by id: that server's node, and its own id for it.
    """

    rows: list[Row]
    silent: list[str] = []
    places: dict[str, tuple[str, str]] = {}

    def of(self, user: str) -> list[Row]:
        """The rows of one user."""
        return [row for row in self.rows if row[_USER] == user]

    def running(self, query_id: int) -> list[int]:
        """The ids of those that run the statement with this number; each server counts for itself."""
        return [
            int(row[_ID] or 0)
            for row in self.rows
            if row[_QUERY_ID] == str(query_id) and row[_COMMAND] != "Sleep"
        ]


def merged(told: Sequence[NodeProcesses], silent: Sequence[str] = ()) -> Processes:
    """A row for each client's session, and for what else runs on the leader's MariaDB.

    That is events and its own clients, and sessions of proxies that tell nothing; they have its ids.
    """
    threads = {(node.node, id): row for node in told for id, row in node.by_id.items()}
    leader = next((node.node for node in told if node.leads), "")
    rows: dict[str, Row] = {}
    places = {}
    proxied = set()
    for session in (session for node in told for session in node.sessions):
        on_leader = (leader, session["Leader_id"])
        reading = (session.get("Server", ""), session.get("Reader_id", ""))
        proxied |= {on_leader, reading}
        if SPARE in session:
            continue
        runs_on_leader = session["Runs_on"] == "leader" or reading not in threads
        place = on_leader if runs_on_leader else reading
        rows[session["Id"]] = _row(session, threads.get(place))
        if session["Runs_on"]:
            places[session["Id"]] = place
    for (node, id), row in threads.items():
        if node == leader and (node, id) not in proxied:
            rows.setdefault(id, row)
    listed = _shortened([rows[id] for id in sorted(rows, key=int)])
    return Processes(rows=listed, silent=list(silent), places=places)


def _row(session: Mapping[str, str], thread: Row | None) -> Row:
    """What the proxy knows of a session, and its server of what it runs."""
    known: dict[str, str | None] = dict(zip(COLUMNS, thread or ["0"] * len(COLUMNS), strict=True))
    idle = session["Command"] == "Sleep"
    if idle or thread is None or known["COMMAND"] == "Sleep":
        # It waits in the proxy, or for the client's next statement.
        waits = not idle and session["Runs_on"] == ""
        known |= {"STATE": session["State"] if waits else "", "INFO": session["Info"] or None}
        known |= {"STAGE": "0", "MAX_STAGE": "0", "PROGRESS": "0.000"}
        known |= {"TIME": session["Time"], "TIME_MS": f"{session['Time']}.000", "COMMAND": session["Command"]}
    known |= {name: session[name.capitalize()] for name in ("ID", "USER", "HOST")}
    known["DB"] = session["Db"] or None
    return [known[name] for name in COLUMNS]


def _shortened(rows: list[Row]) -> list[Row]:
    left = ALL_TEXTS
    for row in rows:
        text = row[_INFO]
        if text is not None:
            row[_INFO] = text = text[: MAX_TEXT if left > 0 else SHORT_TEXT]
            left -= len(text)
    return rows
