"""What MariaDB's versions differ in, as far as the code goes by it; docs/upgrades.md tells users."""

import functools
import re
from dataclasses import dataclass

Version = tuple[int, ...]

OLDEST: Version = (10, 6)
"""The first series with atomic DDL (MDEV-17567): before it a crash could leave half a table behind."""
NEWEST_TRIED: Version = (11, 8)
"""A server of a later series is run all the same, with a warning."""

_PARALLEL_SINCE: dict[Version, Version] = {
    since[:2]: since for since in ((10, 6, 24), (10, 11, 15), (11, 4, 9), (11, 8, 4))
}
_NUMBERS = re.compile(r"(?:\b5\.5\.5-)?(\d+)\.(\d+)\.(\d+)")


@functools.lru_cache(maxsize=64)
def parse_version(text: str) -> Version | None:
    """The version in what a server says of itself, e.g. "5.5.5-10.11.19-MariaDB-log"; None: it names none."""
    found = _NUMBERS.search(text)
    return tuple(int(part) for part in found.groups()) if found is not None else None


def shown(version: Version) -> str:
    """A version as people write it."""
    return ".".join(map(str, version))


@functools.lru_cache(maxsize=64)
def series_of(text: str) -> Version | None:
    """The release series, (10, 11), that a version's text names; None: it names none."""
    version = parse_version(text)
    return version[:2] if version is not None else None


def series_name(text: str) -> str:
    """The same as people write it; empty where it names none."""
    return shown(series_of(text) or ())


def is_newer(text: str, than: str) -> bool:
    """Whether a version is of a newer series than another; false when one of them is not known.

    Within a series servers understand each other both ways. Across series a server understands an older one's
    data and binary log, not a newer one's.
    """
    series, other = series_of(text), series_of(than)
    return series is not None and other is not None and series > other


def is_untried(text: str) -> bool:
    """Whether what a server says of itself names a newer series than all that WolfScale was tried with."""
    return (series_of(text) or ()) > NEWEST_TRIED


def can_apply_in_parallel(text: str) -> bool:
    """Whether a version has the fixes that parallel replication needs beside a backup.

    Earlier ones can skip transactions (MDEV-31509), or crash when a worker thread retries one (MDEV-37453).
    """
    version = parse_version(text) or ()
    return version >= _PARALLEL_SINCE.get(version[:2], (12, 1, 2))


@dataclass(frozen=True, slots=True, kw_only=True)
class Trait:
    """Something that only some versions have.

    Attributes:
        since: the first that has it.
        until: the first that has it no more.
    """

    since: Version = OLDEST
    until: Version | None = None

    def is_in(self, version: Version) -> bool:
        """Whether a version has it."""
        return version >= self.since and (self.until is None or version < self.until)


STORAGE_ENGINE = Trait(until=(12, 0))
"""`storage_engine`, the older name of `default_storage_engine`."""
TRANSACTION_VARIABLES = Trait(since=(11, 1))
"""`transaction_isolation` and `transaction_read_only`; the older names, `tx_...`, cause warnings since."""
REPORTS_EACH_OPTION = Trait(until=(11, 0))
"""Session tracking tells each variable by its own name.

Later only one is told of those that share their storage: `autocommit` for `sql_auto_is_null`,
`skip_replication`, `foreign_key_checks` and fourteen others. So it is in 11.8, and not in 10.11; what is told
in between was not tried, but to ask for what was told anyway does no harm.
"""
SNAPSHOT_ISOLATION = Trait(since=(11, 6))
"""`innodb_snapshot_isolation` is ON unless somebody chooses."""
REVERSED_COMMENTS = 130000
"""The first version, as comments write it, for which `/*!!140000 ... */` holds what only older ones run."""
BLOCK_ENCRYPTION_MODE = Trait(since=(11, 2))
"""The variable of this name, by which AES_ENCRYPT() chooses its algorithm."""

NOT_EVERYWHERE = frozenset(
    {
        "binlog_alter_two_phase",  # since 10.8
        "binlog_storage_engine",  # since 12.3
        "innodb_snapshot_isolation",  # since 10.6.18, 10.11.8 and 11.4.2
        "wsrep_on",  # in servers built with Galera
    }
)
"""Variables among the settings of servers that some supported server lacks."""

SAME_VARIABLE: tuple[frozenset[str], ...] = tuple(
    frozenset(names.split())
    for names in (
        "default_storage_engine storage_engine",
        "long_query_time log_slow_query_time",
        "max_binlog_total_size binlog_space_limit",
        "max_delayed_threads max_insert_delayed_threads",
        "min_examined_row_limit log_slow_min_examined_row_limit",
        "slow_query_log log_slow_query",
        "slow_query_log_file log_slow_query_file",
        "tmp_memory_table_size tmp_table_size",
        "tx_isolation transaction_isolation",
        "tx_read_only transaction_read_only",
    )
)
"""Names of one and the same variable. Not every version knows each."""


def other_names(variable: str) -> frozenset[str]:
    """The other names of a variable, all in lower case."""
    return next((names - {variable} for names in SAME_VARIABLE if variable in names), frozenset())
