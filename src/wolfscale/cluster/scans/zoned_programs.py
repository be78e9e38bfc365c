"""The primary is scanned for stored programs that write generated columns in a time zone of their own.

The proxies refuse to create or to call such a program. But it may have come with the data, and no proxy sees
an event run.
"""

from wolfscale.cluster.proxy_calls.zone_calls import explained
from wolfscale.replication.mariadb.zone_search import ZoneSearch


async def zoned_programs(search: ZoneSearch) -> dict[str, str]:
    """Return the reason for each stored program whose writes would diverge, by program name."""
    found = await search.diverging_programs()
    return {program: explained(write, search.global_zone) for program, write in found.items()}
