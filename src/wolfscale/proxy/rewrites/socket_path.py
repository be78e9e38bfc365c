"""The proxy replaces `@@socket` with an empty string, so that no driver leaves it for a server (pure).

Rust's drivers mysql and mysql_async ask for it after a login, and continue at that path if they can open it.
Both stay if it is empty, whereas NULL makes mysql panic (src/conn/mod.rs of each).
"""

import re

from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.rules.digest import MAX_WHOLE_BYTES
from wolfscale.proxy.sql.function_calls import text_around_calls

_mentions_socket = re.compile(rb"@@socket\b", re.IGNORECASE).search


def without_socket(sql: bytes, mode: LexerMode) -> bytes:
    """Return short SQL with an empty string for each `@@socket`; result columns keep their names."""
    if len(sql) > MAX_WHOLE_BYTES or not _mentions_socket(sql):
        return sql
    return b" ''".join(text_around_calls(sql, mode, "@@SOCKET"))
