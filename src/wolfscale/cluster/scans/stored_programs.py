"""The primary is scanned for stored programs that contain refused statements (`proxy.rules.refusals`).

A proxy refuses to create such programs, so one that is found here came with the data that the cluster was
bootstrapped on, or bypassed the proxies. The scan cannot see SQL that a program builds at run time.
"""

import sys
from collections.abc import Mapping

import trio

from wolfscale.cluster.proxy_calls.zone_calls import ZoneCalls
from wolfscale.cluster.scans.zoned_programs import zoned_programs
from wolfscale.common import logs
from wolfscale.errors import WolfScaleError
from wolfscale.mysql.client import Result
from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.rules.refusals import compound_refusal
from wolfscale.replication.lifecycle.lifecycle import Lifecycle
from wolfscale.replication.mariadb.database import Database

log = logs.logger("wolfscale.app.programs")

POLL_SECONDS = 60.0
PROGRAMS_A_QUERY = 100
MAX_BYTES = 1 << 18
"""Only this many bytes at the start of a stored program's body are checked."""

# Skip system programs: some in `sys` set sql_log_bin, but write only temporary tables and settings.
_FOREIGN = "db NOT IN ('mysql', 'sys', 'wolfscale')"
_SOURCES = (
    f"mysql.proc WHERE type <> 'PACKAGE' AND {_FOREIGN}",
    f"mysql.event WHERE {_FOREIGN}",
)


async def watch_programs(
    database: Database, lifecycle: Lifecycle, zones: ZoneCalls, node_account: str
) -> None:
    """Log each forbidden stored program that appears or disappears while this node is primary.

    The task runs until it is cancelled.

    Args:
        database: the node's MariaDB.
        lifecycle: the lifecycle that determines the server's role.
        zones: the search for writes that diverge because of their time zone.
        node_account: the name of the node's own account.
    """
    known: Mapping[str, str] = {}
    forbidden: dict[str, str] = {}
    seen: Result | None = None
    while True:
        await lifecycle.changes.wait_until(lambda: lifecycle.writable)
        try:
            newest = await _state(database)
            if seen is None or newest.rows != seen.rows:
                forbidden, seen = await forbidden_programs(database, node_account), newest
            async with zones.search() as search:
                found = await zoned_programs(search) | forbidden
            _tell(known, found)
            known = found
        except (WolfScaleError, OSError) as error:
            log.debug("the stored programs cannot be looked at now", reason=str(error))
        with trio.move_on_after(POLL_SECONDS):
            await lifecycle.changes.wait_until(lambda: not lifecycle.writable)


def _tell(known: Mapping[str, str], found: Mapping[str, str]) -> None:
    for program, reason in found.items():
        if known.get(program) != reason:
            log.warning(
                "a stored program has a statement that is unsafe in a cluster: change or drop the program",
                program=program,
                reason=reason,
            )
    for program in known.keys() - found.keys():
        log.info("a stored program that had an unsafe statement has been changed or dropped", program=program)


async def _state(database: Database) -> Result:
    """Return a fingerprint that changes whenever a stored program is created, altered or dropped."""
    counts = (f"SELECT COUNT(*), MAX(modified) FROM {source}" for source in _SOURCES)
    return await database.query(" UNION ALL ".join(counts))


async def forbidden_programs(database: Database, node_account: str) -> dict[str, str]:
    """Return the reason for each stored program that would run a refused statement, by program name.

    Raises:
        ServerError, ConnectionLost: the server refused the query, or is gone.
    """
    found: dict[str, str] = {}
    for source in _SOURCES:
        offset = 0
        while rows := await _bodies(database, source, offset):
            offset += len(rows)
            for name, sql_mode, body in rows:
                reason = _why_forbidden(bytes.fromhex(body or ""), sql_mode or "", node_account)
                if reason is not None:
                    found[name or ""] = reason
                await trio.lowlevel.checkpoint()
    return found


async def _bodies(database: Database, source: str, offset: int) -> list[tuple[str | None, ...]]:
    return (
        await database.query(
            f"SELECT CONCAT(db, '.', name), sql_mode, HEX(LEFT(body, {MAX_BYTES})) FROM {source} "
            f"ORDER BY db, name LIMIT {PROGRAMS_A_QUERY} OFFSET {offset}"
        )
    ).rows


def _why_forbidden(body: bytes, sql_mode: str, node_account: str) -> str | None:
    mode = LexerMode.of(sql_mode, sys.maxsize)
    tokens = tokenize(body.decode("latin-1"), mode).tokens
    refusal = compound_refusal(tokens, node_account)
    return None if refusal is None else refusal.reason
