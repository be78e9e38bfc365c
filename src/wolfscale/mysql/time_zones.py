"""A server's `time_zone` is reduced to its UTC offsets, so that servers' zones can be compared.

The zone's name says little: SYSTEM is the machine's zone, which MariaDB names after the season in which it
was started (CET, CEST), and one zone has many names. The server is therefore queried for its UTC offsets.
"""

_JANUARY, _JULY = "2025-01-15 12:00:00", "2025-07-15 12:00:00"

QUERY = "SELECT @@GLOBAL.time_zone, " + ", ".join(
    f"TIMEDIFF(CONVERT_TZ('{moment}', '+00:00', @@GLOBAL.time_zone), '{moment}')"
    for moment in (_JANUARY, _JULY)
)
"""The query returns the zone's name, and its UTC offset in January and in July, such as `02:00:00`."""

UTC_OFFSETS = (
    "SELECT TIMESTAMPDIFF(MINUTE, t, CONVERT_TZ(t, '+00:00', @@GLOBAL.time_zone)) FROM (SELECT "
    f"TIMESTAMP'1970-01-07 00:00:00' + INTERVAL n WEEK AS t FROM JSON_TABLE('{list(range(3500))}', '$[*]' "
    "COLUMNS (n INT PATH '$')) AS weeks) AS times ORDER BY t"
)
"""Old rows depend on a zone's former offsets, so this query returns that of each week, in minutes."""


def time_zone(january: str | None, july: str | None) -> str:
    """Describe a time zone by its offsets, as in `UTC+02:00`; return "" if the server does not know it."""
    if january is None or july is None:
        return ""
    if january == july:
        return _distance(january)
    return f"{_distance(january)}, in July {_distance(july)}"


def _distance(difference: str) -> str:
    sign = "-" if difference.startswith("-") else "+"
    return f"UTC{sign}{difference.lstrip('-')[:5]}"
