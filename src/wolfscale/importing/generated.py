"""Each server computes generated columns with the settings of the session that writes (MARIADB.md, 40.3).

The source's writers are taken to have its global settings, so an import computes with the cluster's.
"""

import re
from collections.abc import Sequence

from wolfscale.mysql.catalog import TableColumn
from wolfscale.mysql.generated_columns import depending_on_zone

RESTORE_ZONE = "SET STATEMENT time_zone=IF(FROM_UNIXTIME(1), @@GLOBAL.time_zone, '') FOR SAVEPOINT time_zone"
"""After a write, this statement brings outside replicas back from the time zone of DDL (MARIADB.md, 40.4)."""

_USES = {
    "div_precision_increment": " / ",
    "lc_time_names": r"\b(date_format|dayname|from_unixtime|monthname|str_to_date)\(",
    "default_week_format": r"\bweek[( ]",
    "default_regex_flags": r"\bregexp",
}


def settings_used(columns: Sequence[TableColumn]) -> list[str]:
    """Return the variables on which the generated ones among a table's columns may depend."""
    text = " ".join(each.expression for each in columns).lower()
    used = {name for name, pattern in _USES.items() if re.search(pattern, text)}
    if depending_on_zone(columns):
        used.add("time_zone")
    return sorted(used)
