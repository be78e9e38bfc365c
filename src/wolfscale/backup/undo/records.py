"""Each piece of an undo records in its own transaction which changes it has taken back.

The rows' values could not show that: a client may have deleted a restored row since.
"""

from collections.abc import Collection, Iterable
from typing import Final, NamedTuple, Self

from wolfscale.mysql.binlog.rows import Image
from wolfscale.mysql.catalog import Catalog
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.literals import literal
from wolfscale.replication.mariadb.schema import SCHEMA

TABLE: Final = TableName(SCHEMA, "undone")
CREATE_TABLE: Final = (
    f"CREATE TABLE IF NOT EXISTS {TABLE} (id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT PRIMARY KEY, "
    "gtid VARCHAR(42) CHARACTER SET ascii NOT NULL, first_change BIGINT UNSIGNED NOT NULL, "
    "changes LONGBLOB NOT NULL) ENGINE=InnoDB"
)


class Record(NamedTuple):
    """A transaction's row changes count from 0. Each bit stands for one, from `first` on, little-endian."""

    gtid: str
    first: int
    bits: bytes

    @classmethod
    def of(cls, gtid: str, changes: Collection[int]) -> Self:
        """Return the record of some changes."""
        first = min(changes)
        return cls(gtid, first, _as_bytes(sum(1 << each - first for each in changes)))

    @classmethod
    def in_image(cls, image: Image) -> Self:
        """Return the record in a logged row of the table."""
        gtid, first, bits = (value or b"" for value in image[1:4])
        return cls(gtid.decode(errors="replace"), int.from_bytes(first, "little"), bits)


def storing(records: Iterable[Record]) -> str:
    """Return the statement that stores records."""
    rows = ", ".join(f"({literal(gtid)}, {first}, {literal(bits)})" for gtid, first, bits in records)
    return f"INSERT INTO {TABLE} (gtid, first_change, changes) VALUES {rows}"


async def transactions(catalog: Catalog) -> set[str]:
    """Return the GTIDs that have a record; in a restored cluster some may be those of the old one."""
    if not await catalog.tables([TABLE]):
        return set()
    return {gtid or "" for (gtid,) in (await catalog.query(f"SELECT DISTINCT gtid FROM {TABLE}")).rows}


class Undone:
    """This set has the changes that some records name, by GTID and number, in one bit each."""

    def __init__(self, records: Iterable[Record]) -> None:
        merged: dict[str, int] = {}
        for gtid, first, bits in records:
            merged[gtid] = merged.get(gtid, 0) | int.from_bytes(bits, "little") << first
        self._bits = {gtid: _as_bytes(bits) for gtid, bits in merged.items()}

    def has(self, gtid: str, change: int) -> bool:
        """Return whether a change is undone."""
        bits = self._bits.get(gtid, b"")
        return change // 8 < len(bits) and bool(bits[change // 8] >> change % 8 & 1)


def _as_bytes(bits: int) -> bytes:
    return bits.to_bytes((bits.bit_length() + 7) // 8, "little")
