"""This module parses and formats MariaDB's global transaction ids, `domain-server_id-sequence`."""

import re

import msgspec

from wolfscale.mysql.binlog.errors import BinlogError

_GTID = re.compile(r"(\d{1,10})-(\d{1,10})-(\d{1,20})", re.ASCII)
_UINT32_MAX = 0xFFFFFFFF
_UINT64_MAX = 0xFFFFFFFFFFFFFFFF


class Gtid(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A GTID identifies one transaction in the binary log.

    Attributes:
        domain: the replication domain, 32 bits.
        server_id: the id of the server that first wrote the transaction, 32 bits.
        sequence: the transaction's sequence number in the domain, 64 bits.
    """

    domain: int
    server_id: int
    sequence: int

    def __str__(self) -> str:
        return f"{self.domain}-{self.server_id}-{self.sequence}"


def parse_gtid(text: str) -> Gtid:
    """Parse one GTID.

    Raises:
        BinlogError: the string is not a GTID, or a number is too large.
    """
    match = _GTID.fullmatch(text.strip())
    if match is None:
        raise BinlogError(
            f"{text!r} is not a GTID, which has three numbers joined by hyphens, such as 0-7-1234"
        )
    domain, server_id, sequence = (int(part) for part in match.groups())
    if domain > _UINT32_MAX or server_id > _UINT32_MAX or sequence > _UINT64_MAX:
        raise BinlogError(f"{text!r} is not a GTID: a number in it is too large")
    return Gtid(domain=domain, server_id=server_id, sequence=sequence)


def parse_gtid_position(text: str) -> tuple[Gtid, ...]:
    """Parse a GTID position, which is a comma-separated list of GTIDs of different domains, or is empty.

    Raises:
        BinlogError: an item of the list is not a GTID.
    """
    return tuple(parse_gtid(part) for part in text.split(",") if part.strip())
