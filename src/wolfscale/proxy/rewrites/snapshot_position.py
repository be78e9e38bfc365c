"""The proxy reads a snapshot's binlog position several times, and returns the lowest that repeats (pure).

Beside another session's SHOW STATUS, MariaDB may return that session's position (MARIADB.md, 39.2), and the
leader's node runs that statement after commits. A replica that started there would lack transactions.
The node's position is never the lower one, and that of an older snapshot rarely comes twice.
"""

import re

READINGS = 9
_asks = re.compile(
    rb"\s*SHOW\s+(?:(?:SESSION|LOCAL)\s+)?STATUS\s+LIKE\s+'(binlog_snapshot[\w%]*)'[\s;]*", re.IGNORECASE
).fullmatch
_READING = (
    b"SELECT MAX(IF(variable_name = 'BINLOG_SNAPSHOT_FILE', variable_value, NULL)) f, "
    b"MAX(IF(variable_name = 'BINLOG_SNAPSHOT_POSITION', variable_value, NULL)) p "
    b"FROM information_schema.session_status WHERE variable_name LIKE 'BINLOG_SNAPSHOT%%'"
)
_QUERY = (
    b"SELECT n AS Variable_name, IF(n = 'Binlog_snapshot_file', f, p) AS Value "
    b"FROM (SELECT 'Binlog_snapshot_file' n UNION SELECT 'Binlog_snapshot_position') named, "
    b"(SELECT f, p FROM (%b) readings GROUP BY f, p ORDER BY COUNT(*) = 1, f, p + 0 LIMIT 1) usual "
    b"WHERE LOWER(CONVERT(n USING ascii)) LIKE '%%b' ORDER BY n LIMIT 2"
) % b" UNION ALL ".join([_READING] * READINGS)


def with_own_position(sql: bytes) -> bytes:
    """Return a query in place of mariadb-dump's SHOW STATUS for that position, and other SQL unchanged."""
    return _QUERY % found[1].lower() if (found := _asks(sql)) else sql
