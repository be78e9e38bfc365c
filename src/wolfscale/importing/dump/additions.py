"""A few statements are added around those of a dump (pure)."""

import re

_EXECUTE_BIT = 1 << 18
_VIEW = re.compile(rb"(?:/\*!50001 )?CREATE (?:OR REPLACE )?ALGORITHM ?=")
# At the true time, CREATE EVENT would drop an event whose time has passed since the dump.
_CLOCKS = {
    b"/*!50106 SET @save_time_zone= @@TIME_ZONE */": "SET timestamp=1",
    b"/*!50106 SET TIME_ZONE= @save_time_zone */": "SET timestamp=DEFAULT",
}
_HOST = "SUBSTRING_INDEX(definer, '@', -1)"
_STAND_INS = (
    f"INSERT INTO mysql.global_priv (Host, User, Priv) SELECT {_HOST}, "
    f"LEFT(definer, CHAR_LENGTH(definer) - CHAR_LENGTH({_HOST}) - 1), JSON_OBJECT('access', {_EXECUTE_BIT}, "
    "'account_locked', TRUE, 'is_role', definer LIKE '%@', 'stand_in', TRUE) "
    "FROM mysql.proc ON DUPLICATE KEY UPDATE Priv = Priv",
    "FLUSH PRIVILEGES",
    "SET STATEMENT sql_safe_updates=0 FOR DELETE FROM mysql.global_priv "
    "WHERE JSON_EXISTS(Priv, '$.stand_in')",
)
"""These statements put the dump's accounts into effect, and give missing definers of routines stand-ins.

MariaDB creates no view that calls a function whose definer is missing. A stand-in is a locked account that
exists only in the server's memory, until the next FLUSH PRIVILEGES.
"""


def with_additions(statement: bytes) -> tuple[str | bytes, ...]:
    """Return what must run for one statement of a dump, in order."""
    if _VIEW.match(statement):
        # Later statements may create the real accounts.
        return *_STAND_INS, statement, "FLUSH PRIVILEGES"
    return statement, *(added for mark, added in _CLOCKS.items() if statement == mark)
