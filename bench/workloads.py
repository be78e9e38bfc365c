"""This module lists what the clients send when the capacity is measured."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Workload:
    """A workload holds statements, whose `{placeholders}` are those of `VALUES` in load.lua.

    Attributes:
        requests: A client draws one of these lists of statements each time. One that ends with COMMIT is a
            transaction.
        session: A client sends these statements once, after its login.
    """

    requests: tuple[tuple[str, ...], ...]
    session: tuple[str, ...] = ()


_POINT = "SELECT c FROM {table} WHERE id = {id}"
_JOIN = (
    "SELECT LEFT(b.pad, 2) AS category, COUNT(*) AS items, SUM(a.k) AS total "
    "FROM {table} a JOIN {table} b ON b.id = a.k WHERE a.id {between:500} "
    "GROUP BY category ORDER BY total DESC LIMIT 10"
)
_UPDATE = "UPDATE {table} SET c = '{c}' WHERE id = {id}"
_READS = (_POINT, _POINT, _JOIN) * 3
_FIFTH_WRITES = ((*_READS, _UPDATE, "COMMIT"), *[(*_READS, "COMMIT")] * 4)
_WITH_SESSIONS = tuple(
    (
        "SELECT c FROM sessions WHERE id = {same_id}",
        *request[:-1],
        "UPDATE sessions SET c = '{c}' WHERE id = {same_id}",
        "COMMIT",
    )
    for request in _FIFTH_WRITES
)
_NO_AUTOCOMMIT = "SET autocommit = 0"
_READ_ONLY = (
    "BEGIN",
    *["SELECT c FROM {same_table} WHERE id = {id}"] * 10,
    "SELECT c FROM {same_table} WHERE id {between:100}",
    "SELECT SUM(k) FROM {same_table} WHERE id {between:100}",
    "SELECT c FROM {same_table} WHERE id {between:100} ORDER BY c",
    "SELECT DISTINCT c FROM {same_table} WHERE id {between:100} ORDER BY c",
    "COMMIT",
)
_WRITE_ONLY = (
    "BEGIN",
    "UPDATE {table} SET k = k + 1 WHERE id = {id}",
    _UPDATE,
    "DELETE FROM {same_table} WHERE id = {same_id}",
    "INSERT INTO {same_table} (id, k, c, pad) VALUES ({same_id}, {id}, '{c}', '{pad}')",
    "COMMIT",
)

SESSIONS_TABLE = (
    "CREATE OR REPLACE TABLE sessions LIKE sbtest1",
    "INSERT INTO sessions SELECT * FROM sbtest1",
)
MIX, ORM = "mix", "ORM"
PACED = (MIX, ORM)
"""These workloads also run at a moderate rate, for their response times."""
WORKLOADS = {
    MIX: Workload(requests=((*_READS, _UPDATE),)),
    ORM: Workload(requests=_FIFTH_WRITES, session=(_NO_AUTOCOMMIT,)),
    "ORM with sessions": Workload(requests=_WITH_SESSIONS, session=(_NO_AUTOCOMMIT,)),
    "ORM at READ COMMITTED": Workload(
        requests=_FIFTH_WRITES,
        session=("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED", _NO_AUTOCOMMIT),
    ),
    "point select": Workload(requests=((_POINT,),)),
    "read only": Workload(requests=(_READ_ONLY,)),
    # This one comes last: it changes the column that the mix joins on, and more of it on a faster system.
    "write only": Workload(requests=(_WRITE_ONLY,)),
}
"""This table gives the workloads by their names on the page, in the order of running."""
