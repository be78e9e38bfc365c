"""These functions use the packets of PyMySQL's connections, for what its cursors cannot do."""

import struct

from pymysql.constants import COMMAND

from tests.support.cluster.clients import Client


def prepare(client: Client, sql: str) -> bytes:
    """Prepare a query without parameters in the binary protocol, which PyMySQL lacks; return its id."""
    client._execute_command(COMMAND.COM_STMT_PREPARE, sql)
    return until_eof(client)[0][1:5]


def execute(client: Client, statement_id: bytes) -> list[tuple[int, int]]:
    """Execute a prepared query whose rows are two INTs."""
    client._execute_command(COMMAND.COM_STMT_EXECUTE, statement_id + struct.pack("<BI", 0, 1))
    until_eof(client)
    return [struct.unpack("<2xii", row) for row in until_eof(client)]


def until_eof(client: Client) -> list[bytes]:
    """Return the payloads of the packets before the next EOF packet."""
    payloads = []
    while not (packet := client._read_packet()).is_eof_packet():
        payloads.append(packet.get_all_data())
    return payloads
