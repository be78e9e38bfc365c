"""Binlog file names are unique in the cluster: no two primaries write a file of the same name.

All servers have one base name, and a promotion chooses the number of the primary's first file. So any file
and position that MariaDB reports (SHOW MASTER STATUS, `binlog_snapshot_file`, event headers) means one place
in the whole cluster. This module does no I/O.
"""

import re

BINLOG_PREFIX = "binlog-"
"""The name of every binlog file of a node's server has this prefix, also under release 0.1.0."""

BINLOG_BASE = f"{BINLOG_PREFIX}cluster"
"""The binlog base name sorts after `binlog-<boot number>` of release 0.1.0, which InnoDB may remember."""

_FIRST_NUMBER = 1_000_000_000
"""A primary's file numbers have ten digits, up to MariaDB's limit of 2**31 - 1.

InnoDB, semi-synchronous replication and some readers compare names as strings, while other readers compare
the numbers. With a fixed width, both orders agree.
"""

_FILES_PER_TERM = 1000
_MAX_TERM = 1_000_000
"""Later terms get no range of file numbers, so that elections without a promotion use up no more numbers."""

_UNLOGGED_FILES = 500
"""A new primary skips this many file numbers after the log's newest file.

The previous primary may have begun further files that were never committed, and reported positions in them.
"""

_NAME = re.compile(rf"{BINLOG_BASE}\.([12][0-9]{{9}})")


def file_name(number: int) -> str:
    """Return the name of the primary's binlog file that has the given number."""
    return f"{BINLOG_BASE}.{number}"


def file_number(name: str) -> int | None:
    """Return the number of a primary's binlog file, or None for any other name, such as a replica's file.

    The file names of an older release also give None.
    """
    found = _NAME.fullmatch(name)
    return int(found[1]) if found else None


def first_file(term: int, newest: int = 0) -> int:
    """Return the number of a new primary's first binlog file.

    Args:
        term: the primary's term.
        newest: the number of the newest file in the log.
    """
    return max(_FIRST_NUMBER + min(term, _MAX_TERM) * _FILES_PER_TERM, newest + _UNLOGGED_FILES)


def number_for_readers(name: str, term: int) -> int:
    """Return the number under which binlog readers see a file that the primary of a term wrote.

    The file names of a primary of release 0.1.0 are not unique. Its files get numbers from its term's range,
    which keeps the order. These numbers are only labels, and no reader can start from them.
    """
    number = file_number(name)
    if number is not None:
        return number
    return first_file(term) + min(int(name.rpartition(".")[2]), _FILES_PER_TERM - 1)
