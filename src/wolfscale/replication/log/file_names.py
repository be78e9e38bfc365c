"""The names of binlog files, which are the cluster's: no two primaries write a file of the same name.

All servers have one base name, and a promotion chooses the number of the primary's first file. So whatever
MariaDB reports as a file and position (SHOW MASTER STATUS, `binlog_snapshot_file`, event headers) means one
place in the whole cluster. Pure.
"""

import re

BINLOG_PREFIX = "binlog-"
"""Every binlog file of a node's server begins with this, also under release 0.1.0."""

BINLOG_BASE = f"{BINLOG_PREFIX}cluster"
"""The base name. It sorts after `binlog-<boot number>` of release 0.1.0, which InnoDB may still remember."""

_FIRST_NUMBER = 1_000_000_000
"""A primary's numbers have ten digits, up to MariaDB's limit of 2**31 - 1. InnoDB, semi-synchronous
replication and some readers compare names as text, other readers compare the numbers: both agree."""

_FILES_PER_TERM = 1000
_MAX_TERM = 1_000_000
"""Later terms have no range of their own, so that elections without a promotion use up no more numbers."""

_UNLOGGED_FILES = 500
"""So many numbers are left out after the log's newest file: its primary may have begun further files, and
reported positions in them, that were never committed."""

_NAME = re.compile(rf"{BINLOG_BASE}\.([12][0-9]{{9}})")


def file_name(number: int) -> str:
    """Return the name of a primary's file."""
    return f"{BINLOG_BASE}.{number}"


def file_number(name: str) -> int | None:
    """Return the number of a primary's file; None for a replica's, an older release's, or any other name."""
    found = _NAME.fullmatch(name)
    return int(found[1]) if found else None


def first_file(term: int, newest: int = 0) -> int:
    """Return the number with which a primary begins.

    Args:
        term: the primary's term.
        newest: the number of the newest file in the log.
    """
    return max(_FIRST_NUMBER + min(term, _MAX_TERM) * _FILES_PER_TERM, newest + _UNLOGGED_FILES)


def number_for_readers(name: str, term: int) -> int:
    """Return the number under which readers see a file that the primary of a term wrote.

    A primary of release 0.1.0 has names that others have too. Its files get numbers of its term's range,
    which keeps the order; they are labels only, and no reader can start from them.
    """
    number = file_number(name)
    if number is not None:
        return number
    return first_file(term) + min(int(name.rpartition(".")[2]), _FILES_PER_TERM - 1)
