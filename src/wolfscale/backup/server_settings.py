"""A backup records the settings of its server that decide what DDL does, and a restore takes them over.

The binary log has a statement's `sql_mode`, character sets and the name of its time zone. For the rest, and
for what the name SYSTEM means, a replica uses its own settings.
"""

import json
import struct
import time
from collections.abc import Mapping, Sequence
from datetime import timedelta, timezone
from itertools import pairwise
from typing import Final

from wolfscale.backup.format import Settings, Zone
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import literal

_DECIDING: Final = (
    *("time_zone", "lower_case_table_names", "old_mode", "old_passwords", "automatic_sp_privileges"),
    *("default_storage_engine", "enforce_storage_engine", "explicit_defaults_for_timestamp"),
    *("mysql56_temporal_format", "system_versioning_alter_history", "alter_algorithm"),
    *("div_precision_increment", "default_week_format", "default_regex_flags", "block_encryption_mode"),
    *("group_concat_max_len", "max_sort_length"),
    *("slave_ddl_exec_mode", "slave_run_triggers_for_rbr", "slave_type_conversions"),
    *("innodb_page_size", "innodb_default_row_format", "innodb_file_per_table", "innodb_force_primary_key"),
    *("innodb_compression_default", "innodb_encrypt_tables", "innodb_default_encryption_key_id"),
    *("innodb_ft_min_token_size", "innodb_ft_max_token_size", "innodb_ft_enable_stopword"),
    *("ft_min_word_len", "ft_max_word_len", "myisam_data_pointer_size"),
    *("aria_page_checksum", "aria_encrypt_tables"),
    *("innodb_ft_server_stopword_table", "mhnsw_default_distance", "mhnsw_default_m"),
)
"""A restore sets no other variable, whatever a backup says: others name files, ports and memory."""
_NOT_GIVEN: Final = {
    ("enforce_storage_engine", ""),
    ("innodb_ft_server_stopword_table", ""),
    ("time_zone", "SYSTEM"),
}
"""A server shows these values if the option is not given."""
_OPTION_NAMES: Final = {"time_zone": "default_time_zone"}
_VARIABLES: Final = (
    "SELECT LOWER(variable_name), global_value FROM information_schema.system_variables "
    f"WHERE LOWER(variable_name) IN ({', '.join(map(literal, _DECIDING))}) AND global_value_origin <> 'SQL'"
)
_STEP_SECONDS: Final = 4 * 86_400
"""No zone has changed its offset twice within this time since 1970."""
_LAST_SECOND: Final = (1 << 32) - 2
_LAST_SECOND_EVERYWHERE: Final = (1 << 31) - 1 - _STEP_SECONDS
"""A server before 11.5 knows no times after 2038."""
_TZIF_HEADER: Final = struct.Struct(">4sc15x6I")


async def read_settings(connection: Connection) -> Settings:
    """Ask a server for its settings, on a connection whose time zone may be changed."""
    options = {name or "": value or "" for name, value in (await connection.query(_VARIABLES)).rows}
    return Settings(options=options, zone=await read_zone(connection))


async def read_zone(connection: Connection) -> Zone:
    """Find a server's time zone SYSTEM by bisection; the machine's files may have changed since its start."""
    await connection.query("SET SESSION time_zone = 'SYSTEM'")
    # For MariaDB 11.8 the time 0 is no timestamp.
    offsets = await _offsets(connection, range(1, _LAST_SECOND, _STEP_SECONDS))
    steps = [(low, high) for low, high in pairwise(sorted(offsets)) if offsets[low] != offsets[high]]
    while any(high - low > 1 for low, high in steps):
        middles = [(low + high) // 2 for low, high in steps]
        offsets |= await _offsets(connection, middles)
        steps = [
            (middle, high) if offsets[middle] == offsets[low] else (low, middle)
            for (low, high), middle in zip(steps, middles, strict=True)
        ]
    return (0, offsets[1]), *((high, offsets[high]) for _, high in steps)


async def _offsets(connection: Connection, times: Sequence[int]) -> dict[int, int]:
    """Return the session's UTC offset at each of these times that the server knows."""
    result = await connection.query(
        "SELECT t, TO_SECONDS(FROM_UNIXTIME(t)) - TO_SECONDS('1970-01-01') - t "
        f"FROM JSON_TABLE('{json.dumps(list(times))}', '$[*]' COLUMNS (t BIGINT PATH '$')) AS times"
    )
    return {int(at or 0): int(offset) for at, offset in result.rows if offset is not None}


def is_same_zone(one: Zone, other: Zone) -> bool:
    """Return whether two zones agree at all times that every version of MariaDB knows."""
    first, second = ([each for each in zone if each[0] < _LAST_SECOND_EVERYWHERE] for zone in (one, other))
    return first == second


def is_local_zone(zone: Zone) -> bool:
    """Return whether this process is in a zone."""
    known = [(at, offset) for at, offset in zone if at < _LAST_SECOND_EVERYWHERE]
    ends = [*(at for at, _ in known[1:]), _LAST_SECOND_EVERYWHERE]
    return all(
        time.localtime(at).tm_gmtoff == offset
        for (start, offset), end in zip(known, ends, strict=True)
        for at in (*range(start, end, _STEP_SECONDS), end - 1)
    )


def shown_zone(zone: Zone) -> str:
    """Describe a zone by its offset at present."""
    offset = [offset for at, offset in zone if at <= time.time()][-1]
    return f"{timezone(timedelta(seconds=offset))} at present"


def differences(one: Settings, other: Settings) -> list[str]:
    """Return the names of what both settings have, with different values."""
    names = [name for name, value in sorted(one.options.items()) if other.options.get(name, value) != value]
    return names if is_same_zone(one.zone, other.zone) else ["the time zone", *names]


def as_arguments(options: Mapping[str, str]) -> list[str]:
    """Return recorded options as arguments that any version of mariadbd accepts."""
    return [
        f"--loose-{_OPTION_NAMES.get(name, name).replace('_', '-')}={value}"
        for name, value in options.items()
        if name in _DECIDING and (name, value) not in _NOT_GIVEN
    ]


def zone_file(zone: Zone) -> bytes:
    """Return a zone as a file for the variable TZ, in version 2 of the format of RFC 8536."""
    offsets = list(dict.fromkeys(offset for _, offset in zone))
    name = b"WOLF\0"
    types = b"".join(struct.pack(">iBB", offset, 0, 0) for offset in offsets)
    changes = zone[1:]
    return b"".join(
        (
            # Readers of version 2 skip the block of version 1.
            _TZIF_HEADER.pack(b"TZif", b"2", 0, 0, 0, 0, len(offsets), len(name)) + types + name,
            _TZIF_HEADER.pack(b"TZif", b"2", 0, 0, 0, len(changes), len(offsets), len(name)),
            *(struct.pack(">q", at) for at, _ in changes),
            bytes(offsets.index(offset) for _, offset in changes),
            types + name + b"\n\n",
        )
    )
