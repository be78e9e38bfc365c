"""A session handles a replica's login and queries until the replica requests its binlog dump.

MariaDB 10.11 was seen to send these queries first (sql/slave.cc, get_master_version_and_clock):
UNIX_TIMESTAMP(), the server id, the checksum and heartbeat handshakes, its GTID capability and domain, and
its position. mariadb-binlog asks for VERSION() and for events without checksums.
"""

import re
import struct
import time
from collections.abc import Callable, Sequence

import trio

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.auth import new_salt, sha1_from_response
from wolfscale.mysql.buffer import lenenc_bytes, lenenc_int
from wolfscale.mysql.commands import BinlogDump
from wolfscale.mysql.constants import NATIVE_PASSWORD, UTF8MB3_GENERAL_CI, Capability, ColumnType, Command
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.mysql.handshake import (
    Greeting,
    build_auth_switch,
    build_greeting,
    parse_handshake_response,
)
from wolfscale.mysql.results import Eof, Ok, build_eof, build_error, build_ok
from wolfscale.mysql.transport import PacketStream

BINLOG_SERVER_ID = 0x7FFFFFFF
"""The binlog server uses this server id, which no MariaDB of the cluster ever has."""

BINLOG_SERVER_VERSION = "10.6.0-MariaDB"
"""The binlog server reports this version, the oldest that every replica of a cluster can follow."""

LOGIN_SECONDS = 30.0
ACCESS_DENIED_ERRNO = Errno.ACCESS_DENIED_ERROR
UNKNOWN_COMMAND_ERRNO = Errno.UNKNOWN_COM_ERROR

_CAPABILITIES = (
    Capability.MYSQL
    | Capability.LONG_FLAG
    | Capability.CONNECT_WITH_DB
    | Capability.PROTOCOL_41
    | Capability.TRANSACTIONS
    | Capability.SECURE_CONNECTION
    | Capability.PLUGIN_AUTH
)
UNKNOWN_STATEMENT_ERRNO = Errno.PARSE_ERROR

_STRING_COLUMN = struct.pack("<BHIBHBH", 12, UTF8MB3_GENERAL_CI, 1024, ColumnType.VAR_STRING, 0, 0, 0)
"""A column's definition ends with the size of these fields, its collation, length, type, flags and scale."""

_SET = re.compile(r"\s*SET\s+@(?P<name>\w+)\s*=\s*(?P<value>.*?)\s*;?\s*", re.IGNORECASE | re.DOTALL)
_SET_OTHER = re.compile(r"\s*SET\s", re.IGNORECASE)


class ReplicaQueries:
    """This class responds to a replica's statements before the dump, and records the variables that it sets.

    Attributes:
        position: the replica's `@slave_connect_state`; "" if unset, or to start from the very beginning.
        heartbeat_seconds: the replica's `@master_heartbeat_period`; None if it is unset or 0.
        takes_checksums: true if events may have their CRC32; tools that read binlogs decline checksums.
    """

    def __init__(self, *, server_id: int, version: str) -> None:
        self.position = ""
        self.heartbeat_seconds: float | None = None
        self.takes_checksums = True
        self._server_id = server_id
        self._version = version
        self._selects: dict[str, Callable[[], str]] = {
            "UNIX_TIMESTAMP()": lambda: str(int(time.time())),
            "@@GLOBAL.SERVER_ID": lambda: str(self._server_id),
            "@@SERVER_ID": lambda: str(self._server_id),
            "@MASTER_BINLOG_CHECKSUM": lambda: "CRC32",
            "@@GLOBAL.BINLOG_CHECKSUM": lambda: "CRC32",
            "@@GLOBAL.GTID_DOMAIN_ID": lambda: "0",
            "VERSION()": lambda: self._version,
            "@@VERSION": lambda: self._version,
            "1": lambda: "1",
        }

    def respond(self, statement: str, capabilities: int) -> list[bytes]:
        """Return the packet payloads of the response to a replica's statement.

        Raises:
            ServerError: replicas do not send this statement; the caller sends the error as the response.
        """
        text = " ".join(statement.split()).rstrip("; ")
        upper = text.upper()
        assignment = _SET.fullmatch(statement)
        if assignment is not None:
            self._set(assignment["name"].lower(), assignment["value"])
            return [build_ok(Ok(), capabilities)]
        if _SET_OTHER.match(statement):
            return [build_ok(Ok(), capabilities)]
        if upper.startswith("SELECT "):
            value = self._selects.get(upper.removeprefix("SELECT ").strip())
            if value is not None:
                return _result([text.removeprefix(text[:7])], [value()])
        if upper == "SHOW VARIABLES LIKE 'SERVER_ID'":
            return _result(("Variable_name", "Value"), ("server_id", str(self._server_id)))
        if upper == "SHOW VARIABLES LIKE 'RPL_SEMI_SYNC_MASTER_ENABLED'":
            # Any row at all, even OFF, makes a replica expect semi-synchronous headers (error 1593).
            return _result(("Variable_name", "Value"))
        raise ServerError(
            UNKNOWN_STATEMENT_ERRNO,
            "42000",
            "this is the feed of a WolfScale node, which serves replicas and runs no statements",
        )

    def _set(self, name: str, value: str) -> None:
        if name == "slave_connect_state":
            self.position = value.strip("'\" ")
        elif name == "master_binlog_checksum":
            self.takes_checksums = value.strip("'\" ").upper() != "NONE"
        elif name == "master_heartbeat_period":
            nanoseconds = int(value) if value.isascii() and value.isdigit() else 0
            self.heartbeat_seconds = nanoseconds / 1e9 or None


def _result(names: Sequence[str], *rows: Sequence[str]) -> list[bytes]:
    """Build a result set of strings for `_CAPABILITIES`; mysql-mimic would cost the node's process 40 MiB."""
    columns = [_strings("def", "", "", "", name, "") + _STRING_COLUMN for name in names]
    eof = build_eof(Eof())
    return [lenenc_int(len(names)), *columns, eof, *(_strings(*row) for row in rows), eof]


def _strings(*texts: str) -> bytes:
    return b"".join(lenenc_bytes(text.encode()) for text in texts)


class ReplicaGone(WolfScaleError):
    """The replica disconnected or broke the protocol. The binlog server closes only that connection."""


class BinlogServerSession:
    """A session is one replica's connection to the binlog server. Only one task may use it.

    Attributes:
        packets: the connection; its next sequence number is correct for the start of the dump.
        queries: the handler of the replica's queries, with the variables set so far.
    """

    def __init__(self, packets: PacketStream, *, connection_id: int, user: str, double_hash: bytes) -> None:
        """Set up the session without sending anything yet.

        Args:
            packets: the connection to the replica.
            connection_id: the connection id for the greeting.
            user: the only user name that may log in.
            double_hash: the double SHA1 of that user's password.
        """
        self.packets = packets
        self.queries = ReplicaQueries(server_id=BINLOG_SERVER_ID, version=BINLOG_SERVER_VERSION)
        self._connection_id = connection_id
        self._user = user
        self._double_hash = double_hash
        self._capabilities = int(_CAPABILITIES)

    async def wait_dump(self) -> BinlogDump:
        """Authenticate the replica, respond to its queries, and return its COM_BINLOG_DUMP request.

        Raises:
            ReplicaGone: the replica disconnected, failed to authenticate, timed out or broke the protocol.
        """
        try:
            with trio.fail_after(LOGIN_SECONDS):
                await self._log_in()
                return await self._respond_until_dump()
        except trio.TooSlowError:
            raise ReplicaGone(f"no dump was asked for within {LOGIN_SECONDS:g} s") from None
        except ConnectionLost as error:
            raise ReplicaGone(str(error)) from error
        except RemoteProtocolError as error:
            raise ReplicaGone(f"it sent an invalid packet: {error}") from error

    async def refuse(self, error: ServerError) -> None:
        """Send the replica an error response.

        Raises:
            ReplicaGone: the replica disconnected.
        """
        try:
            await self.packets.write(build_error(error.errno, error.sqlstate, error.message))
        except ConnectionLost as lost:
            raise ReplicaGone(str(lost)) from lost

    async def _log_in(self) -> None:
        packets = self.packets
        salt = new_salt()
        greeting = Greeting(
            server_version=f"5.5.5-{BINLOG_SERVER_VERSION}",
            connection_id=self._connection_id,
            salt=salt,
            capabilities=int(_CAPABILITIES),
        )
        await packets.write(build_greeting(greeting), sequence=0)
        response = parse_handshake_response(await packets.read())
        self._capabilities &= response.capabilities
        auth_response = response.auth_response
        if response.plugin not in (b"", NATIVE_PASSWORD.encode()):
            salt = new_salt()
            await packets.write(build_auth_switch(NATIVE_PASSWORD, salt))
            auth_response = await packets.read()
        authenticated = sha1_from_response(auth_response, salt, self._double_hash) is not None
        if not authenticated or response.user != self._user.encode():
            await self.refuse(
                ServerError(
                    ACCESS_DENIED_ERRNO,
                    "28000",
                    "Access denied: this is the feed of a WolfScale node, for the MariaDB beside it only",
                )
            )
            raise ReplicaGone("its password was wrong")
        await packets.write(build_ok(Ok(), self._capabilities))

    async def _respond_until_dump(self) -> BinlogDump:
        packets = self.packets
        while True:
            payload = await packets.read()
            command = payload[0] if payload else -1
            if command == Command.BINLOG_DUMP:
                return BinlogDump.parse(payload)
            if command == Command.QUIT:
                raise ReplicaGone("it closed the connection")
            if command == Command.QUERY:
                try:
                    text = payload[1:].decode(errors="replace")
                    responses = self.queries.respond(text, self._capabilities)
                except ServerError as error:
                    responses = [build_error(error.errno, error.sqlstate, error.message)]
            elif command in (Command.REGISTER_SLAVE, Command.PING):
                responses = [build_ok(Ok(), self._capabilities)]
            else:
                responses = [build_error(UNKNOWN_COMMAND_ERRNO, "08S01", "the feed of a WolfScale node")]
            for response in responses:
                packets.queue(response)
            await packets.flush()
