"""One rule decides how the node may end a statement that nobody has asked it to kill.

MariaDB's KILL does not always make a statement fail as a whole (MARIADB.md, 7.1).
"""

import re
from collections.abc import Mapping
from enum import Enum

from wolfscale.mysql.catalog import Query
from wolfscale.mysql.literals import literal
from wolfscale.replication.mariadb.lock_waits import waits_for_session, written_tables

_REPAIRS = re.compile(r"Repair|Parallel repair|Sorting index|Analyzing|Saving state|Creating index")
"""MyISAM and Aria show these states while they rebuild a table in place (ha_myisam.cc, ha_maria.cc)."""
_COPIES = "copy to tmp table"
_BENCHMARK = re.compile(r"\bBENCHMARK\s*\(", re.IGNORECASE)
_WRITES_NOTHING = re.compile(r"(?:\s|/\*[^!M].*?\*/)*+(?:(DO)\b|SELECT\b|SET\s*@)", re.IGNORECASE | re.DOTALL)


class Kill(Enum):
    """These kinds of KILL end a statement. A soft one lets a repair, or a commit that waits, go on."""

    QUERY = "SOFT QUERY"
    CONNECTION = "SOFT CONNECTION"


async def harmless_kill(query: Query, thread: Mapping[str, str | None], *, is_program: bool) -> Kill | None:
    """Return the mildest KILL that makes a running statement fail and damages nothing, or None if none does.

    Args:
        query: runs a statement on the server.
        thread: the session's row of SHOW FULL PROCESSLIST.
        is_program: whether the session's command may run further statements, as a CALL does.

    Raises:
        ServerError, ConnectionLost: a query failed.
    """
    state, text = thread["State"] or "", thread["Info"] or ""
    # A thread that the server could not lock at once shows neither state nor statement (sql/sql_show.cc).
    if thread["Command"] == "Busy" or is_committing(state) or _REPAIRS.match(state):
        return None
    # GET_LOCK and BENCHMARK return a value when they are killed, and an INSERT commits that value.
    returns_early = state == "User lock" or _BENCHMARK.search(text) is not None
    reading = _WRITES_NOTHING.match(text)
    if returns_early and reading is None:
        return None
    may_be_half_done = state != _COPIES and not waits_for_session(state)
    if may_be_half_done and await _writes_without_rollback(query, int(thread["Id"] or 0)):
        return None
    # DO and a procedure's handler discard the error of KILL QUERY, and the next statement runs.
    goes_on = is_program or returns_early or (reading is not None and reading[1] is not None)
    return Kill.CONNECTION if goes_on else Kill.QUERY


def is_committing(state: str) -> bool:
    """Return whether a process list state is that of a commit, or of its wait for the acknowledgement."""
    return "ommit" in state or "semi-sync" in state


async def _writes_without_rollback(query: Query, connection_id: int) -> bool:
    for schema, name in await written_tables(query, connection_id):
        found = await query(
            "SET STATEMENT lock_wait_timeout = 0 FOR SELECT 1 FROM information_schema.tables "
            f"WHERE table_schema = {literal(schema)} AND table_name = {literal(name)} "
            "AND table_type <> 'SEQUENCE' "
            "AND engine IN (SELECT engine FROM information_schema.engines WHERE transactions = 'NO')"
        )
        if found.rows:
            return True
    return False
