"""The proxy builds its own result sets with mysql-mimic, which it imports when a client first needs one."""

import functools
import importlib
from collections.abc import Sequence
from types import ModuleType

# mysql-mimic imports this dialect too. Its thread must not be doing so while a query is first parsed.
import sqlglot.dialects.mysql  # noqa: F401
import trio

from wolfscale.mysql.results import Column, in_character_set


@functools.cache
def _adapter() -> ModuleType:
    return importlib.import_module("wolfscale.mysql.mimic")


async def own_result(
    columns: Sequence[Column],
    rows: Sequence[Sequence[bytes | None]],
    capabilities: int,
    *,
    character_set: str,
    status: int,
    warnings: int,
) -> list[bytes]:
    """Build the payloads of a result set of UTF-8 strings, in a session's character_set_results."""
    if not _adapter.cache_info().currsize:
        # In the worker's only thread, the import would stall all other sessions.
        await trio.to_thread.run_sync(_adapter)
    columns, rows = in_character_set(columns, rows, character_set)
    payloads: list[bytes] = _adapter().build_text_result(
        columns, rows, capabilities, status=status, warnings=warnings
    )
    return payloads
