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

MIX = "mix"
WORKLOADS = {
    MIX: Workload(requests=((*(_POINT, _POINT, _JOIN) * 3, _UPDATE),)),
    "point select": Workload(requests=((_POINT,),)),
    "read only": Workload(requests=(_READ_ONLY,)),
    # This one comes last: it changes the column that the mix joins on, and more of it on a faster system.
    "write only": Workload(requests=(_WRITE_ONLY,)),
}
"""This table gives the workloads by their names on the page, in the order of running."""
