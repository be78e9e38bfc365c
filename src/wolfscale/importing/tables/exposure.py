"""A grant on a pattern, or one that has outlasted its database, may open a new database to other accounts."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping

from wolfscale.importing.grant_patterns import deciding
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import literal

_ON_ROWS = ("Select", "Insert", "Update", "Delete", "Drop", "Alter", "Index", "Trigger", "Create")
"""With these privileges an account can read or change rows, or probe them by a key."""

_Patterns = Mapping[str, frozenset[str]]


async def gaining_accounts(session: Connection, new: str, originals: Collection[str]) -> set[tuple[str, str]]:
    """Return the user and host of each grantee that may do more in a new database than in an original one."""
    users: dict[str, dict[str, dict[str, frozenset[str]]]] = defaultdict(lambda: defaultdict(dict))
    columns = ", ".join(f"{each}_priv" for each in _ON_ROWS)
    for user, host, db, *flags in (
        await session.query(f"SELECT User, Host, Db, {columns} FROM mysql.db")
    ).rows:
        held = frozenset(name for name, flag in zip(_ON_ROWS, flags, strict=True) if flag == "Y")
        users[user or ""][host or ""][db or "%"] = held
    on_tables = await session.query(f"SELECT User, Host FROM mysql.tables_priv WHERE Db = {literal(new)}")
    return {(user or "", host or "") for user, host in on_tables.rows} | {
        (user, host)
        for user, hosts in users.items()
        for original in originals
        for host in _gaining_hosts(hosts, users.get("", {}), new, original)
    }


def _gaining_hosts(
    hosts: Mapping[str, _Patterns], anonymous: Mapping[str, _Patterns], new: str, original: str
) -> Iterator[str]:
    for host, patterns in hosts.items():
        before, after = _held(patterns, original), _held(patterns, new)
        if before is not None and after is None:
            # The grant on the original may have hidden one for another host, or for any user.
            others = (_held(each, new) or () for each in (*hosts.values(), *anonymous.values()))
            after = frozenset().union(*others)
        if after and not after.issubset(before or ()):
            yield host


def _held(patterns: _Patterns, database: str) -> frozenset[str] | None:
    return None if (pattern := deciding(patterns, database)) is None else patterns[pattern]
