"""The binlog server recognises the transactions that record a SET GLOBAL (pure).

The rows after such a transaction may have been written in a new global time zone (MARIADB.md, 40.3).
"""

import re

from wolfscale.replication.log.group_reader import LoggedGroup

_TABLE_NAME = re.compile(b"\x09wolfscale\x00\x0fglobal_settings\x00")
"""A Table_map event names the table in this form. The same bytes in a row only cost a needless wait."""


def may_change_settings(group: LoggedGroup) -> bool:
    """Return whether a group may record a SET GLOBAL; the node writes that in a small transaction."""
    return any(map(_TABLE_NAME.search, group.bodies or ()))
