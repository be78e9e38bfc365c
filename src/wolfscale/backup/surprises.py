"""This module finds what an operator should know of restored data before a new cluster starts with it."""

from wolfscale.backup.format import Header, Settings
from wolfscale.backup.server_settings import as_arguments, is_local_zone, shown_zone
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.settings import ServerOptions, variable_of

_DEFAULTS = {"time_zone": "SYSTEM", "default_storage_engine": "InnoDB", "enforce_storage_engine": ""}
"""For these variables a server shows the value that it was started with as the default."""


async def surprises(
    database: Database, header: Header, options: ServerOptions, *, has_log: bool, has_events: bool
) -> list[str]:
    """Return sentences on restored data.

    Args:
        database: the server on the data.
        header: the header of the data's backup.
        options: the options that the new cluster's server is known to get.
        has_log: whether a log was applied to the backup.
        has_events: whether the scheduled events stay enabled.
    """
    notes = []
    if header.settings is not None:
        notes += await _other_settings(database, header.settings, options)
    elif has_log:
        notes.append(
            f"WolfScale {header.wolfscale_version} recorded no time zone and no options, so the log's DDL "
            "ran with this machine's, which must be the old cluster's (TZ, and [database] options)"
        )
    events = sum(state.is_recorded for state in (await database.events.present()).values())
    if has_events and events and await database.events.is_scheduler_wanted():
        notes.append(
            f"scheduled events ({events}) run as soon as the node starts; --disable-events prevents that"
        )
    if prepared := len((await database.query("XA RECOVER")).rows):
        notes.append(f"XA transactions ({prepared}) are prepared and hold their locks: see XA RECOVER")
    return notes


async def _other_settings(database: Database, settings: Settings, options: ServerOptions) -> list[str]:
    notes = []
    if not is_local_zone(settings.zone):
        notes.append(
            f"the old cluster ran in the time zone {shown_zone(settings.zone)}, unlike this machine: give "
            "the new one that zone, or NOW() and TIMESTAMP columns show other times"
        )
    result = await database.query(
        "SELECT LOWER(variable_name), default_value FROM information_schema.system_variables"
    )
    defaults = {name: value or "" for name, value in result.rows} | _DEFAULTS
    unusual = {name: value for name, value in settings.options.items() if defaults.get(name, value) != value}
    given = set(map(variable_of, options.extra))
    if missing := [
        each.replace("loose-", "", 1) for each in as_arguments(unusual) if variable_of(each) not in given
    ]:
        notes.append(
            f"the old cluster's MariaDB had options that the new one should get too: {' '.join(missing)}"
        )
    return notes
