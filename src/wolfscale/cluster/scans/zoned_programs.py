"""The primary is scanned for stored programs that write generated columns in a time zone of their own.

No proxy can refuse these writes: an event has no session, and one in the global zone is not checked.
"""

from wolfscale.cluster.proxy_calls.zone_calls import explained
from wolfscale.replication.mariadb.zone_search import ZoneSearch, program_writes

_PROGRAMS = (
    "SELECT db, name, body, sql_mode, '' FROM mysql.proc WHERE db <> 'sys' AND "
    "CONVERT(body USING latin1) LIKE '%time_zone%'",
    "SELECT db, name, body, sql_mode, time_zone FROM mysql.event WHERE status <> 'DISABLED'",
    "SELECT trigger_schema, trigger_name, action_statement, sql_mode, '' FROM information_schema.triggers "
    "WHERE action_statement LIKE '%time_zone%'",
)


async def zoned_programs(search: ZoneSearch) -> dict[str, str]:
    """Return the reason for each stored program whose writes would diverge, by program name."""
    found = {}
    for sql in _PROGRAMS:
        for row in (await search.query(sql)).rows:
            schema, name, body, sql_mode, zone = (value or "" for value in row)
            writes = await program_writes(body, sql_mode, schema, zone)
            foreign = [each for each in writes if not await search.is_global(each.zone)]
            if (write := await search.diverging(foreign)) is not None:
                found[f"{schema}.{name}"] = explained(write, search.global_zone)
    return found
