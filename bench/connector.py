"""This module calls MariaDB Connector/C, which has the cursors and the compression that PyMySQL lacks.

It also takes far less time than PyMySQL for a large result, so that the client is not what is measured.
"""

import ctypes
import functools
from collections.abc import Sequence
from ctypes import c_bool, c_char_p, c_int, c_uint, c_ulong, c_void_p
from typing import Self

from pymysql.constants import CLIENT

from bench.sysbench import HOST, PASSWORD, USER
from wolfscale.demo.accounts import DATABASE

# These numbers are from mariadb_stmt.h.
STMT_ATTR_CURSOR_TYPE, STMT_ATTR_PREFETCH_ROWS, CURSOR_TYPE_READ_ONLY = 1, 2, 1
FETCH_FAILED, MYSQL_NO_DATA = 1, 100

_TEXT = (c_void_p, c_char_p, c_ulong)
_PROTOTYPES = {
    "mysql_init": (c_void_p, [c_void_p]),
    "mysql_real_connect": (c_void_p, [c_void_p, *[c_char_p] * 4, c_uint, c_char_p, c_ulong]),
    "mysql_close": (None, [c_void_p]),
    "mysql_error": (c_char_p, [c_void_p]),
    "mysql_send_query": (c_int, _TEXT),
    "mysql_read_query_result": (c_bool, [c_void_p]),
    "mysql_store_result": (c_void_p, [c_void_p]),
    "mysql_free_result": (None, [c_void_p]),
    "mysql_next_result": (c_int, [c_void_p]),
    "mysql_stmt_init": (c_void_p, [c_void_p]),
    "mysql_stmt_close": (c_bool, [c_void_p]),
    "mysql_stmt_error": (c_char_p, [c_void_p]),
    "mysql_stmt_attr_set": (c_bool, [c_void_p, c_int, c_void_p]),
    "mysql_stmt_prepare": (c_int, _TEXT),
    "mysql_stmt_execute": (c_int, [c_void_p]),
    "mysql_stmt_fetch": (c_int, [c_void_p]),
}


@functools.cache
def _library() -> ctypes.CDLL:
    library = ctypes.CDLL("libmariadb.so.3")
    for name, (result, arguments) in _PROTOTYPES.items():
        function = getattr(library, name)
        function.restype, function.argtypes = result, arguments
    return library


class ConnectorError(Exception):
    """A login or a statement has failed."""


class Connector:
    """A connector is one connection of the clients' account to a port on loopback."""

    def __init__(self, port: int, *, compress: bool = False) -> None:
        self._c = _library()
        self._mysql = self._c.mysql_init(None)
        login = [text.encode() for text in (HOST, USER, PASSWORD, DATABASE)]
        flags = CLIENT.MULTI_STATEMENTS | (CLIENT.COMPRESS if compress else 0)
        if not self._c.mysql_real_connect(self._mysql, *login, port, None, flags):
            with self:
                self._check(f"the login at port {port}")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._c.mysql_close(self._mysql)

    def run(self, *texts: str) -> None:
        """Send each text when all results of the one before it have arrived."""
        for text in texts:
            self.pipeline([text])

    def pipeline(self, texts: Sequence[str]) -> None:
        """Send all texts, and then read their results."""
        for text in texts:
            data = text.encode()
            if self._c.mysql_send_query(self._mysql, data, len(data)):
                self._check(text)
        for text in texts:
            ended = self._c.mysql_read_query_result(self._mysql)
            while not ended:
                self._c.mysql_free_result(self._c.mysql_store_result(self._mysql))
                ended = self._c.mysql_next_result(self._mysql)
            self._check(text)

    def fetch(self, query: str, rows_at_once: int) -> int:
        """Read a query's result through a cursor, and return the number of its rows."""
        statement, data, count = self._c.mysql_stmt_init(self._mysql), query.encode(), 0
        settings = {STMT_ATTR_CURSOR_TYPE: CURSOR_TYPE_READ_ONLY, STMT_ATTR_PREFETCH_ROWS: rows_at_once}
        try:
            for attribute, value in settings.items():
                self._c.mysql_stmt_attr_set(statement, attribute, ctypes.byref(c_ulong(value)))
            if not (
                self._c.mysql_stmt_prepare(statement, data, len(data))
                or self._c.mysql_stmt_execute(statement)
            ):
                while self._c.mysql_stmt_fetch(statement) not in {FETCH_FAILED, MYSQL_NO_DATA}:
                    count += 1
            if error := self._c.mysql_stmt_error(statement):
                raise ConnectorError(f"the cursor for {query} has failed: {error.decode()}")
        finally:
            self._c.mysql_stmt_close(statement)
        return count

    def _check(self, what: str) -> None:
        if error := self._c.mysql_error(self._mysql):
            raise ConnectorError(f"{what[:80]} has failed: {error.decode()}")
