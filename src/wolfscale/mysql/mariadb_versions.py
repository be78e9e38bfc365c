"""This module lists the differences between MariaDB versions that the code depends on.

docs/differences.md describes them for users.
"""

import functools
import re
from dataclasses import dataclass
from enum import Enum, auto

Version = tuple[int, ...]

OLDEST: Version = (10, 6)
"""The oldest supported series is the first with atomic DDL (MDEV-17567).

In earlier series, a crash could leave half a table behind.
"""
TESTED_SERIES: tuple[Version, ...] = ((10, 11), (11, 8))
"""The whole test suite and `make crash-points` have run on these series.

WolfScale runs on others too, but says so, and its recovery changes none of their files.
"""


class Feature(Enum):
    """WolfScale does without these features of its own on an older MariaDB."""

    PARALLEL_APPLY = auto()
    TWO_PHASE_ALTER = auto()
    SNAPSHOT_ISOLATION = auto()


_PARALLEL_SINCE = ((10, 6, 24), (10, 11, 15), (11, 4, 9), (11, 8, 4), (12, 1, 2))
_TWO_PHASES_SINCE = _PARALLEL_SINCE[1:]
"""`binlog_alter_two_phase` came with 10.8."""
_SINCE: dict[Feature, tuple[Version, ...]] = {
    Feature.PARALLEL_APPLY: _PARALLEL_SINCE,
    Feature.TWO_PHASE_ALTER: _TWO_PHASES_SINCE,
    Feature.SNAPSHOT_ISOLATION: ((10, 6, 18), (10, 11, 8), (11, 0, 6), (11, 1, 5), (11, 2, 4), (11, 4, 2)),
}
"""Each feature has the first version of each series that got it; series after the last one have it too."""
_NUMBERS = re.compile(r"(?:\b5\.5\.5-)?(\d+)\.(\d+)\.(\d+)")


@functools.lru_cache(maxsize=64)
def parse_version(text: str) -> Version | None:
    """Parse a server's version string, such as "5.5.5-10.11.19-MariaDB-log"; None if it has no version."""
    found = _NUMBERS.search(text)
    return tuple(int(part) for part in found.groups()) if found is not None else None


def shown(version: Version) -> str:
    """Format a version with dots, as in "10.11.19"."""
    return ".".join(map(str, version))


@functools.lru_cache(maxsize=64)
def series_of(text: str) -> Version | None:
    """Return the release series of a version string, such as (10, 11), or None if it has no version."""
    version = parse_version(text)
    return version[:2] if version is not None else None


def series_name(text: str) -> str:
    """Return the release series of a version string as in "10.11", or "" if it has no version."""
    return shown(series_of(text) or ())


def is_newer(text: str, than: str) -> bool:
    """Return whether version `text` is of a newer series than `than`; False if either is unknown.

    Servers of one series are compatible in both directions. Across series, a server can read an older
    server's data and binary log, but not a newer server's.
    """
    series, other = series_of(text), series_of(than)
    return series is not None and other is not None and series > other


def is_untested(text: str) -> bool:
    """Return whether a version string names a series that WolfScale was not tested with."""
    return series_of(text) not in (None, *TESTED_SERIES)


def tested_series() -> str:
    """Return the tested series as in "10.11 and 11.8"."""
    *older, newest = map(shown, TESTED_SERIES)
    return f"{', '.join(older)} and {newest}"


def can_apply_in_parallel(text: str) -> bool:
    """Return whether a version has the fixes that parallel replication needs during a backup.

    Earlier versions can skip transactions (MDEV-31509), or crash when a worker thread retries a transaction
    (MDEV-37453).
    """
    version = parse_version(text) or ()
    return version >= _first(_PARALLEL_SINCE, version)


def can_alter_in_two_phases(text: str) -> bool:
    """Return whether a version has `binlog_alter_two_phase`, and the worker threads that a replica needs."""
    version = parse_version(text) or ()
    return version >= _first(_TWO_PHASES_SINCE, version)


def missing_features(text: str) -> dict[Feature, Version]:
    """Return the features that a version lacks, each with the nearest version that has it."""
    version = parse_version(text)
    if version is None:
        return {}
    needed = {feature: _first(since, version) for feature, since in _SINCE.items()}
    return {feature: first for feature, first in needed.items() if version < first}


def _first(since: tuple[Version, ...], version: Version) -> Version:
    """Return the first version with a feature in this version's series, or else in the next that has it."""
    return next((first for first in since if first[:2] >= version[:2]), since[-1])


@dataclass(frozen=True, slots=True, kw_only=True)
class Trait:
    """A trait is a feature or behaviour that only some MariaDB versions have.

    Attributes:
        since: the first version that has the trait.
        until: the first version that no longer has the trait.
    """

    since: Version = OLDEST
    until: Version | None = None

    def is_in(self, version: Version) -> bool:
        """Return whether the given version has this trait."""
        return version >= self.since and (self.until is None or version < self.until)


STORAGE_ENGINE = Trait(until=(12, 0))
"""The server accepts `storage_engine`, the older name of `default_storage_engine`."""
TRANSACTION_VARIABLES = Trait(since=(11, 1))
"""The server has `transaction_isolation` and `transaction_read_only`, and warns about the `tx_...` names."""
REPORTS_EACH_OPTION = Trait(until=(11, 0))
"""Session tracking reports each variable under its own name.

Later versions report only one of the variables that share their storage: `autocommit` stands for
`sql_auto_is_null`, `skip_replication`, `foreign_key_checks` and fourteen others. 11.8 behaves this way and
10.11 does not. The versions in between were not tested, but querying a variable that was already reported
does no harm.
"""
COMPUTES_ALL_COLUMNS = Trait(since=(11, 0))
"""A replica computes all generated columns of a row event again. 11.8 does, and 10.11 does not."""
LOGS_CONNECTION_ID = Trait(since=(11, 5))
"""Each Gtid event names the connection that wrote its group."""
SNAPSHOT_ISOLATION = Trait(since=(11, 6))
"""`innodb_snapshot_isolation` is ON by default."""
REVERSED_COMMENTS = 130000
"""From this version (13.0.0, as comments write it), `/*!!140000 ... */` runs only on older servers."""
BLOCK_ENCRYPTION_MODE = Trait(since=(11, 2))
"""The server has `block_encryption_mode`, which selects the algorithm of AES_ENCRYPT()."""

IS_WRITABLE = "CONCAT(@@read_only) IN ('0','OFF')"
"""This SQL condition holds while `read_only` is off.

The variable is 0 or 1 before 12.0, and then OFF, ON, NO_LOCK or NO_LOCK_NO_ADMIN, all of which count as 0.
"""

NOT_EVERYWHERE = frozenset(
    {
        "binlog_alter_two_phase",  # since 10.8
        "binlog_legacy_event_pos",  # since 11.4
        "binlog_storage_engine",  # since 12.3
        "innodb_snapshot_isolation",  # since 10.6.18, 10.11.8 and 11.4.2
        "wsrep_on",  # in servers built with Galera
    }
)
"""Some supported MariaDB versions or builds lack these server settings."""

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
"""Each set holds the aliases of one system variable; not every version knows every alias."""


def other_names(variable: str) -> frozenset[str]:
    """Return the aliases of a system variable; the argument and the results are in lower case."""
    return next((names - {variable} for names in SAME_VARIABLE if variable in names), frozenset())
