"""A few statements are added to a dump, at fixed lines of mariadb-dump and phpMyAdmin (pure)."""

import re

_EXECUTE_BIT = 1 << 18
_MARK_BYTES = 512
_MARKS = re.compile(
    rb"\n(?:DELIMITER (?P<delimiter>\S{1,20})(?=\n)"
    rb"|(?P<view>/\*!50001 SET @saved_cs_client {1,20}= @@character_set_client \*/;"
    rb"|DROP (?:TABLE|VIEW) IF EXISTS `[^\n]{1,200}`;(?=\n\n?CREATE ALGORITHM=))"
    rb"|(?P<events>/\*!50106 SET @save_time_zone= @@TIME_ZONE \*/ ;)"
    rb"|(?P<after_events>/\*!50106 SET TIME_ZONE= @save_time_zone \*/ ;)"
    rb"|(?P<end>/\*!40101 SET COLLATION_CONNECTION=@OLD_COLLATION_CONNECTION \*/;))"
)
# At the true time, CREATE EVENT would drop an event whose time has passed since the dump.
_CLOCKS = {"events": "SET timestamp=1", "after_events": "SET timestamp=DEFAULT"}
_HOST = "SUBSTRING_INDEX(definer, '@', -1)"
STAND_INS = (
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


class Additions:
    """This filter adds its statements to existing lines, so that errors name the lines of the file."""

    def __init__(self) -> None:
        self._held = b""
        self._is_in_program = self._has_all_definers = self._has_stand_ins = False

    def add_to(self, piece: bytes) -> bytes:
        """Take the dump's next piece, or b"" at its end, and return the text that can be passed on."""
        text, parts, done = self._held + piece, list[bytes](), 0
        limit = len(text) - (_MARK_BYTES if piece else 0)
        for mark in _MARKS.finditer(text):
            if mark.start() >= limit:
                break
            parts += text[done : mark.end()], "".join(f" {each};" for each in self._after(mark)).encode()
            done = mark.end()
        limit = max(done, limit)
        self._held = text[limit:]
        return b"".join([*parts, text[done:limit]])

    def _after(self, mark: re.Match[bytes]) -> tuple[str, ...]:
        kind = mark.lastgroup
        if kind == "delimiter":
            self._is_in_program, self._has_all_definers = mark[kind] != b";", False
        elif self._is_in_program:
            pass
        elif kind in _CLOCKS:
            return (_CLOCKS[kind],)
        elif kind == "view" and not self._has_all_definers:
            self._has_all_definers = self._has_stand_ins = True
            return STAND_INS
        elif kind == "end" and self._has_stand_ins:
            # Statements that someone has appended may create the real accounts.
            self._has_all_definers = self._has_stand_ins = False
            return ("FLUSH PRIVILEGES",)
        return ()
