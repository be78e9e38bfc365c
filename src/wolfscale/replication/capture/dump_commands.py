"""This module builds and parses the commands with which a replica requests and acknowledges a binlog dump."""

import struct
from dataclasses import dataclass

from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.buffer import PacketBuffer
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import Command
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import ERROR_HEADER, parse_error

HEARTBEAT_NANOSECONDS = 1_000_000_000
"""The primary sends a heartbeat this often, and notices a lost replica at the next heartbeat."""

MARIADB_CAPABILITY_GTID = 4
FIRST_POSITION = 4
NON_BLOCKING = 1
_SEND_ANNOTATE_ROWS = 2
_ACK_MAGIC = 0xEF
_DUMP = struct.Struct("<IHI")


async def start_dump(connection: Connection, start: Gtid | None, *, server_id: int) -> None:
    """Request a primary's binlog as a semi-synchronous replica; the packets of the dump follow.

    Args:
        connection: the connection to the primary, which can be used for nothing else afterwards.
        start: the GTID after which the dump starts; None for the beginning of the binlog.
        server_id: the replica's server id.

    Raises:
        ServerError: the primary refused the request.
        ConnectionLost: the connection to the primary is lost.
    """
    for statement in (
        "SET @master_binlog_checksum='CRC32'",
        f"SET @mariadb_slave_capability={MARIADB_CAPABILITY_GTID}",
        f"SET @master_heartbeat_period={HEARTBEAT_NANOSECONDS}",
        f"SET @slave_connect_state='{start if start is not None else ''}'",
        "SET @slave_gtid_strict_mode=1",
        "SET @rpl_semi_sync_slave=1",
    ):
        await connection.query(statement)
    packets = connection.packets
    # Host, user and password are empty; port, rank and primary id are 0.
    await packets.command(bytes((Command.REGISTER_SLAVE,)) + struct.pack("<IBBBHII", server_id, *[0] * 6))
    response = await packets.read()
    if response[:1] == bytes((ERROR_HEADER,)):
        raise parse_error(response)
    request = _DUMP.pack(FIRST_POSITION, _SEND_ANNOTATE_ROWS, server_id)
    await packets.command(bytes((Command.BINLOG_DUMP,)) + request)


def acknowledgement(file: str, position: int) -> bytes:
    """Return the packet with which a replica acknowledges everything up to a binlog position.

    Source: MariaDB sql/semisync_slave.cc, slave_reply.
    """
    payload = bytes((_ACK_MAGIC,)) + struct.pack("<Q", position) + file.encode(errors="surrogateescape")
    return packet(payload, 0)


@dataclass(frozen=True, slots=True, kw_only=True)
class DumpRequest:
    """A dump request holds the fields of a COM_BINLOG_DUMP command.

    Attributes:
        position: the offset in the binlog file; ignored for replicas that use GTIDs.
        flags: the command's flags; `NON_BLOCKING` ends the dump at the end of the log.
        server_id: the replica's server id.
        file: the binlog file's name; ignored for replicas that use GTIDs.
    """

    position: int
    flags: int
    server_id: int
    file: str


def parse_dump_request(payload: bytes) -> DumpRequest:
    """Parse a COM_BINLOG_DUMP command.

    Raises:
        RemoteProtocolError: the payload is truncated.
    """
    buffer = PacketBuffer(payload, 1)
    return DumpRequest(
        position=buffer.uint32(),
        flags=buffer.uint16(),
        server_id=buffer.uint32(),
        file=buffer.rest().decode(errors="surrogateescape"),
    )
