"""These steps take a split transaction's metadata locks on the leader, at once or when they are due."""

from collections.abc import Iterable
from functools import lru_cache

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.constants import Command
from wolfscale.mysql.error_numbers import CLOSING_ERRORS, Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.errors import ProxyError
from wolfscale.proxy.execution.steps import FAILURES, Await, Run, Steps
from wolfscale.proxy.state.transaction.local_part import LocalPart

_QUERY = bytes((Command.QUERY,))
_AT_ONCE = _QUERY + b"SET STATEMENT lock_wait_timeout=0,max_statement_time=0.1,sql_big_selects=1 FOR "
"""The proxy's query fails instead of waiting, and the client's own read then waits on the leader."""
_PATIENTLY = _QUERY + b"SET STATEMENT lock_wait_timeout=1,max_statement_time=0,sql_big_selects=1 FOR "
"""A deferred lock is waited for briefly, since FLUSH TABLES or a backup may hold it up for a moment."""


class Overtaken(ProxyError):
    """A transaction needs the leader, where a table that it has read locally was not kept locked."""

    def __init__(self) -> None:
        super().__init__(
            Errno.LOCK_DEADLOCK,
            "40001",
            "This transaction was rolled back, since another statement may have redefined or locked a table "
            "that it had read: try it again",
        )


@lru_cache(maxsize=1024)
def snapshot_query(tables: frozenset[TableName]) -> bytes:
    """Build a query that takes the metadata locks of base tables, and the snapshot by reading one row."""
    first, *rest = sorted(tables)
    others = "".join(f" OR EXISTS ({_query_of(table)} WHERE 0)" for table in rest)
    return _AT_ONCE + f"{_query_of(first)} WHERE 1{others} LIMIT 1".encode()


def lock_query(tables: Iterable[TableName], settings: bytes = _AT_ONCE) -> bytes:
    """Build a command that takes the metadata locks of base tables. It reads no row, which DO would lock."""
    queries = ",".join(f"({_query_of(table)} WHERE 0)" for table in sorted(tables))
    return settings + f"DO {queries}".encode()


def take_deferred_locks(split: LocalPart, backends: Backends) -> Steps[None]:
    """Take the locks that a split has deferred, and find out whether a statement has overtaken it.

    A transaction whose leader is lost needs no locks, since its replay compares all responses.
    """
    writer, tables, views = split.writer, frozenset(split.deferred), backends.views
    if not tables:
        return
    is_overtaken = True

    async def ask() -> None:
        nonlocal is_overtaken
        is_overtaken = await backends.node.is_overtaken(
            term=writer.term, tables=[split.qualified(table) for table in tables], after=split.deferred_since
        )

    try:
        if not writer.closed and writer.term == views.current.term:
            yield Run(writer, (lock_query(tables, _PATIENTLY),))
            # DDL holds its locks until it is committed, so the response shows any that came first.
            if writer.redefined_sequence > split.deferred_since:
                yield Await(ask)
            else:
                is_overtaken = False
    except FAILURES as error:
        writer.closed |= isinstance(error, ServerError) and error.errno in CLOSING_ERRORS
    is_lost = writer.closed or writer.term != views.current.term
    split.on_paid(tables, is_overtaken=is_overtaken and not is_lost)


def _query_of(table: TableName) -> str:
    """Return a query that fails for a view, which takes no index hint and might run a function."""
    return f"SELECT 1 FROM {'.'.join(identifier(part) for part in table if part)} USE INDEX ()"
