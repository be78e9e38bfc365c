"""The node prepares a replica's tables before it sends a non-transactional group that changes them.

Such a group cannot be rolled back and tried again, so what it needs must be there before its first row:

* A MEMORY table needs the applier's size limit. It keeps the limit of the session that created it or first
  opened it after a restart, which may have been a client's.
* A table without a key needs an index if many of its rows are searched for; see `row_searches`.
* ANALYZE TABLE must not have the applier's size limit; see `applier_limits`.
* DDL needs the global settings that clients have made before it, such as `innodb_default_row_format`.

The replica's threads also keep the time zone of their start or of the last DDL, and compute the generated
columns of all later rows in it (MARIADB.md, 40.4). They restart once that may not be the global zone. After a
SET GLOBAL nothing is sent until the server has the new settings, so the zone changes at its place in the log.
"""

import trio

from wolfscale.common import logs
from wolfscale.mysql.binlog.gtid import Gtid
from wolfscale.mysql.binlog.row_estimates import RowEstimates
from wolfscale.mysql.binlog.selection import Slices, split_events
from wolfscale.mysql.catalog import is_table
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.replication.binlog_server.session import ReplicaGone
from wolfscale.replication.lifecycle.global_settings import GlobalSettings
from wolfscale.replication.lifecycle.row_searches import SCANS_FOR_AN_INDEX, RowSearches
from wolfscale.replication.log.group_reader import LoggedGroup
from wolfscale.replication.mariadb.database import Database
from wolfscale.replication.mariadb.replica.applier_limits import is_analyze
from wolfscale.replication.mariadb.replica.local_changes import alter_locally, query_locally

log = logs.logger("wolfscale.replication.memory_tables")

_MAX_REMEMBERED = 10_000


class TablePreparation:
    """The binlog server calls this object for each non-transactional group, in the order of the log."""

    def __init__(self, database: Database, row_searches: RowSearches, settings: GlobalSettings) -> None:
        self._database = database
        self._row_searches = row_searches
        self._settings = settings
        self._settings_hold_at = 0
        """The group with this GTID sequence number needs no new settings: no transaction has come since."""
        self._with_room: set[tuple[str, str]] = set()
        self._lifted: dict[tuple[str, str], object] = {}
        """Each MEMORY table showed this limit after the node had rebuilt it."""
        self._zone: str | None = None
        """The replica's threads have this time zone once they have applied what was sent; None if unknown."""
        self._has_new_settings = False

    def forget(self) -> None:
        """Check all tables again, since the server may have restarted or been a primary."""
        self._with_room.clear()
        self._settings_hold_at = 0

    @property
    def has_global_zone(self) -> bool:
        """Return whether the replica's threads are known to have the global time zone."""
        return self._zone == self._database.time_zone_name and not self._has_new_settings

    def on_new_settings(self) -> None:
        """Note that the group which is sent next may change the global settings."""
        self._has_new_settings = True

    async def before_attach(self) -> None:
        """Give the server the settings in its data, since the replica's threads are about to start anew.

        Raises:
            ServerError, ConnectionLost: the server refused a statement, or is gone.
        """
        await self._settings.apply()
        self._zone = self._database.time_zone_name

    async def restore_zone(self, previous: Gtid | None) -> None:
        """Wait until the replica has applied the previous group, and give its threads the global zone.

        Raises:
            ReplicaGone: the server refused a statement, or is gone.
        """
        try:
            if previous is not None:
                await self._database.replica.wait_applied(previous.sequence)
            if self._has_new_settings:
                await self._settings.apply()
                self._has_new_settings = False
            if not self.has_global_zone:
                self._zone = self._database.time_zone_name  # the request outlasts a cancellation
                await self._database.applier.renew_sessions()
        except (ServerError, ConnectionLost) as error:
            raise ReplicaGone(str(error)) from error

    def is_ready(self, group: LoggedGroup) -> bool:
        """Return whether a group is known to need no preparation, without a query."""
        if group.bodies is None or self._row_searches.has_indexes:
            return False
        found = RowEstimates()
        for parts in split_events(group.bodies):
            found.add(parts)
        self._note_effects(found)
        if group.gtid.sequence == self._settings_hold_at:
            self._settings_hold_at += 1
        elif found.defines:
            return False
        return self._database.applier.has_limits(analyzes=is_analyze(found.statement)) and all(
            table in self._with_room and searches.rows < SCANS_FOR_AN_INDEX
            for table, searches in found.tables.items()
        )

    async def prepare(self, slices: Slices, previous: Gtid | None) -> None:
        """Wait until the replica has applied the previous group, and prepare the tables of the next.

        Raises:
            ReplicaGone: the server refused a statement, or is gone.
        """
        found = RowEstimates()
        for parts in split_events(slices):
            found.add(parts)
            await trio.lowlevel.checkpoint()
        try:
            if previous is not None:
                await self._database.replica.wait_applied(previous.sequence)
            await self._row_searches.drop_used_indexes()
            if found.defines:
                await self._settings.apply()
                self._settings_hold_at = previous.sequence + 2 if previous is not None else 0
            await self._database.applier.set_limits(analyzes=is_analyze(found.statement))
            for table, searches in found.tables.items():
                if table not in self._with_room:
                    await self._make_room(table)
                    self._with_room.add(table)
                await self._row_searches.index_ahead(table, searches.rows)
        except (ServerError, ConnectionLost) as error:
            raise ReplicaGone(str(error)) from error
        self._note_effects(found)

    def _note_effects(self, found: RowEstimates) -> None:
        if found.defines:
            self._with_room.clear()
        if found.time_zones - {"", self._zone}:
            self._zone = None

    async def _make_room(self, table: tuple[str, str]) -> None:
        database, condition = self._database, is_table(table)
        if not await database.tables(f"{condition} AND engine = 'MEMORY'"):
            return
        # MariaDB does not show the limit itself, only what the table's indexes and MAX_ROWS leave of it.
        limit = f"SELECT max_data_length, avg_row_length FROM information_schema.tables WHERE {condition}"
        try:
            if (await query_locally(database, table, limit)).rows != self._lifted.get(table):
                await alter_locally(database, table, "FORCE")
                if len(self._lifted) >= _MAX_REMEMBERED:
                    self._lifted.clear()
                self._lifted[table] = (await query_locally(database, table, limit)).rows
        except ServerError as error:
            log.warning(
                "the size limit of a MEMORY table could not be raised, so the leader's rows may not fit",
                table=".".join(table),
                reason=str(error),
            )
