"""This module builds the commands with which a replica requests and acknowledges a binlog dump."""

import struct

from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.logged_passwords import Hashing
from wolfscale.mysql.client import Connection
from wolfscale.mysql.commands import BinlogDump, RegisterSlave
from wolfscale.mysql.framing import packet
from wolfscale.mysql.results import ERROR_HEADER, parse_error

HEARTBEAT_NANOSECONDS = 1_000_000_000
"""The primary sends a heartbeat this often, and notices a lost replica at the next heartbeat."""

MARIADB_CAPABILITY_GTID = 4
FIRST_POSITION = 4
_ACK_MAGIC = 0xEF


async def hashing_of(connection: Connection) -> Hashing:
    """Return in which of a primary's statements a hash may replace a password; it raises as `start_dump`."""
    plugins = await connection.query(
        "SELECT plugin_name FROM information_schema.plugins "
        "WHERE plugin_type = 'PASSWORD VALIDATION' AND plugin_status = 'ACTIVE'"
    )
    old_passwords = (await connection.query("SELECT @@GLOBAL.old_passwords")).value != "0"
    return Hashing.of([name or "" for (name,) in plugins.rows], old_passwords=old_passwords)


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
    await packets.command(RegisterSlave(server_id=server_id).build())
    response = await packets.read()
    if response[:1] == bytes((ERROR_HEADER,)):
        raise parse_error(response)
    await packets.command(BinlogDump(server_id=server_id, flags=BinlogDump.SEND_ANNOTATE_ROWS).build())


def acknowledgement(file: str, position: int) -> bytes:
    """Return the packet with which a replica acknowledges everything up to a binlog position.

    Source: MariaDB sql/semisync_slave.cc, slave_reply.
    """
    payload = bytes((_ACK_MAGIC,)) + struct.pack("<Q", position) + file.encode(errors="surrogateescape")
    return packet(payload, 0)
