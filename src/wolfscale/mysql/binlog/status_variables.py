"""A Query event's status variables hold the settings of the session that ran its statement (pure).

Source: MariaDB sql/log_event.h, and MySQL libbinlogevents/include/statement_events.h for the codes 12 to 20.
"""

from enum import IntEnum

from wolfscale.mysql.buffer import PacketBuffer


class Variable(IntEnum):
    """WolfScale interprets the status variables with these codes."""

    FLAGS = 0
    SQL_MODE = 1
    AUTO_INCREMENT = 3
    CHARACTER_SETS = 4
    TIME_ZONE = 5
    CATALOG = 6
    LOCALE = 7
    INVOKER = 11
    MYSQL_DATABASES = 12
    MYSQL_MICROSECONDS = 13
    MYSQL_EXPLICIT_DEFAULTS = 16
    MICROSECONDS = 128
    XID = 129
    PHASE = 130
    COLLATIONS = 131


_SIZES = {
    0: 4,
    1: 8,
    3: 4,
    4: 6,
    7: 2,
    8: 2,
    9: 8,
    10: 4,
    13: 3,
    16: 1,
    17: 8,
    18: 2,
    19: 1,
    20: 1,
    128: 3,
    129: 8,
}
"""The status variables with these codes have values of a fixed size."""
_START_ALTER = 2
_TOO_MANY_DATABASES = 254


def status_variables(status: bytes) -> dict[int, bytes] | None:
    """Return the values of status variables by their codes, or None if one of the codes is unknown.

    Raises:
        RemoteProtocolError: a value is truncated.
    """
    found, body = {}, PacketBuffer(status)
    while body.remaining:
        code, start = body.uint8(), len(status) - body.remaining
        if code in _SIZES:
            body.take(_SIZES[code])
        elif code in {Variable.TIME_ZONE, Variable.CATALOG}:
            body.take(body.uint8())
        elif code == Variable.INVOKER:
            body.take(body.uint8())
            body.take(body.uint8())
        elif code == Variable.COLLATIONS:
            body.take(4 * body.uint8())
        elif code == Variable.PHASE:
            body.take(0 if body.uint8() & _START_ALTER else 8)
        elif code == Variable.MYSQL_DATABASES:
            for _ in range(body.uint8() % _TOO_MANY_DATABASES):
                body.null_terminated()
        else:
            return None
        found[code] = status[start : len(status) - body.remaining]
    return found
