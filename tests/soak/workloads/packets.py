"""These functions use the packets of PyMySQL's connections, for what its cursors cannot do."""

import struct

from pymysql.constants import COMMAND, FIELD_TYPE

from tests.support.cluster.clients import Client


def prepare(client: Client, sql: str) -> bytes:
    """Prepare a query in the binary protocol, which PyMySQL lacks; return its id."""
    client._execute_command(COMMAND.COM_STMT_PREPARE, sql)
    statement_id = until_eof(client)[0][1:5]
    if "?" in sql:
        until_eof(client)  # The columns follow the parameters.
    return statement_id


def execute(client: Client, statement_id: bytes, text: bytes | None = None) -> list[tuple[int, int]]:
    """Execute a prepared query whose rows are two INTs, and whose only parameter, if any, is a short text."""
    bound = b"" if text is None else bytes((0, 1, FIELD_TYPE.VAR_STRING, 0, len(text))) + text
    client._execute_command(COMMAND.COM_STMT_EXECUTE, statement_id + struct.pack("<BI", 0, 1) + bound)
    until_eof(client)
    return [struct.unpack("<2xii", row) for row in until_eof(client)]


def close(client: Client, statement_id: bytes) -> None:
    client._execute_command(COMMAND.COM_STMT_CLOSE, statement_id)


def until_eof(client: Client) -> list[bytes]:
    """Return the payloads of the packets before the next EOF packet."""
    payloads = []
    while not (packet := client._read_packet()).is_eof_packet():
        payloads.append(packet.get_all_data())
    return payloads
