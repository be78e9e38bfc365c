"""A client runs a statement in either protocol, and returns all of the response that is compared."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

import trio

from tests.support.proxy.raw_client import RawClient
from tests.support.waiting import TIMEOUT
from wolfscale.mysql.client import Connection
from wolfscale.mysql.constants import Capability, Command, Status
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.results import (
    EOF_HEADER,
    ERROR_HEADER,
    OK_HEADER,
    Ok,
    parse_column,
    parse_error,
    parse_ok,
    parse_result_end,
    parse_text_row,
)

NO_RESPONSE = 2013
_OF_SERVER = Status.NO_INDEX_USED | Status.NO_GOOD_INDEX_USED | Status.QUERY_WAS_SLOW
_FLAGS = ~(_OF_SERVER | Status.METADATA_CHANGED | Status.SESSION_STATE_CHANGED)
"""The other flags tell of a server's plan and caches, and of the variables that the proxy tracks."""
_PARAMETER = re.compile(r"(?<=id = )\d+|(?<=SET n = )\d+|(?<=@v = )\d+")


@dataclass(frozen=True, kw_only=True)
class Result:
    """A result is a result set, an OK packet or an error."""

    columns: tuple[bytes, ...] = ()
    rows: tuple[str, ...] = ()
    affected: int = 0
    insert_id: int = 0
    info: bytes = b""
    warnings: int = 0
    status: int = 0
    status_before_rows: int = 0
    errno: int = 0
    message: str = field(default="", compare=False)

    def __str__(self) -> str:
        if self.errno:
            return f"error {self.errno} ({self.message[:90]})"
        counts = {"affected": self.affected, "id": self.insert_id, "warnings": self.warnings}
        words = [f"[{'; '.join(self.rows)}]" if self.columns else "OK"]
        words += [f"{name}={count}" for name, count in counts.items() if count]
        return " ".join(words + [flag.name for flag in Status if flag & self.status])


Response = tuple[Result, ...]


def shown(response: Response) -> str:
    """Return a response in one short line."""
    return ", ".join(map(str, response))


class Client:
    """A client keeps its prepared statements, as drivers do."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self._raw = RawClient(connection)
        self._prepared: dict[str, int] = {}

    async def run(self, sql: str, *, binary: bool = False) -> Response:
        """Return the response to a statement. A closed or silent connection gives error 2013."""
        if self.connection.closed:
            return (Result(errno=NO_RESPONSE),)
        try:
            with trio.fail_after(TIMEOUT):
                packets = iter(await self._send(sql, binary))
        except ServerError as error:
            return (_failure(error),)
        except (ConnectionLost, trio.TooSlowError) as error:
            await self.connection.aclose_forcefully()
            return (Result(errno=NO_RESPONSE, message=repr(error)),)
        return tuple(self._result(first, packets, binary) for first in packets)

    async def _send(self, sql: str, binary: bool) -> list[bytes]:
        if sql.startswith("COM_"):
            command = Command[sql.removeprefix("COM_")]
            if command is Command.RESET_CONNECTION:
                self._prepared.clear()
            return await self._raw.command(bytes((command,)))
        if not binary:
            return await self._raw.query(sql)
        text = _PARAMETER.sub("?", sql)
        if text not in self._prepared:
            self._prepared[text] = await self._raw.prepare(text)
        return await self._raw.execute(self._prepared[text], [n.encode() for n in _PARAMETER.findall(sql)])

    def _result(self, first: bytes, packets: Iterator[bytes], binary: bool) -> Result:
        capabilities = self.connection.capabilities
        if first[0] == ERROR_HEADER:
            return _failure(parse_error(first))
        if first[0] == OK_HEADER:
            return _success(parse_ok(first, capabilities))
        columns = tuple(parse_column(next(packets), capabilities).name for _ in range(first[0]))
        has_eof = not capabilities & Capability.DEPRECATE_EOF
        early = parse_result_end(next(packets), capabilities).status & _FLAGS if has_eof else 0
        rows = []
        while (packet := next(packets))[0] not in (EOF_HEADER, ERROR_HEADER):
            rows.append(packet.hex() if binary else _text_row(packet, len(columns)))
        if packet[0] == ERROR_HEADER:
            return _failure(parse_error(packet))
        end = _success(parse_result_end(packet, capabilities))
        return replace(end, columns=columns, rows=tuple(rows), status_before_rows=early)


def _text_row(packet: bytes, columns: int) -> str:
    return ",".join("NULL" if value is None else value.decode() for value in parse_text_row(packet, columns))


def _failure(error: ServerError) -> Result:
    return Result(errno=error.errno, message=error.message)


def _success(ok: Ok) -> Result:
    return Result(
        affected=ok.affected_rows,
        insert_id=ok.last_insert_id,
        info=ok.info,
        warnings=ok.warnings,
        status=ok.status & _FLAGS,
    )
