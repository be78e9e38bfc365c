"""A new database is filled under provisional names, and one RENAME TABLE gives all tables their own."""

import secrets
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from functools import partial

import trio

from wolfscale.cluster.client.target import Target, on_leader
from wolfscale.errors import WolfScaleError
from wolfscale.importing.copy.catalog import Kind, Name, objects_in
from wolfscale.importing.copy.columns import transfer_of
from wolfscale.importing.copy.definitions import Definer
from wolfscale.importing.copy.loaders import Insert, open_loaders
from wolfscale.importing.copy.rows import run_transfer
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.generated import RESTORE_ZONE
from wolfscale.importing.grant_patterns import escaped
from wolfscale.importing.tables.contents import MAX_NAME_CHARACTERS, Table
from wolfscale.importing.tables.exposure import gaining_accounts
from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier, literal
from wolfscale.replication.mariadb.server.data_directory import password_hash
from wolfscale.replication.mariadb.server.password_rules import query_unchecked
from wolfscale.replication.mariadb.server.process import Account

JOBS = 2
CLEAN_UP_SECONDS = 30.0
UNFINISHED = "unfinished_"
USER_PREFIX = "wolfscale_restore_"

_ABANDONED_ACCOUNTS = (
    f"SELECT User FROM mysql.global_priv WHERE User RLIKE '^{USER_PREFIX}[0-9a-f]{{12}}$' "
    "AND Host = 'localhost' AND User NOT IN (SELECT BINARY schema_comment FROM information_schema.schemata)"
)


class NewDatabase:
    """One run of a command owns a database whose comment is the name of that run's account.

    Args:
        name: the database.
        owner: gives sessions of the node's account.
        with_account: returns a target whose sessions have another account.
    """

    def __init__(self, name: str, owner: Target, with_account: Callable[[Account], Target]) -> None:
        token = secrets.token_hex(6)
        self.name = name
        self._owner = owner
        self._account = Account(user=USER_PREFIX + token, password=secrets.token_hex(24))
        self._grantee = f"{self._account.user}@localhost"
        self._writer = with_account(self._account)
        self._prefix = f"{UNFINISHED}{token}_"
        self._records = self._table(f"{self._prefix}loaders")

    async def check(self, originals: Collection[str]) -> None:
        """Check that the name is free, and opens the tables of these databases to no further account.

        Raises:
            ImportFailed: it is not so.
        """
        if len(escaped(self.name)) > MAX_NAME_CHARACTERS:
            raise ImportFailed(f"the name {self.name} is too long for a grant: choose a shorter one")
        if await on_leader(self._owner, self._comment) is not None:
            raise await self._taken()
        gaining = await on_leader(self._owner, partial(gaining_accounts, new=self.name, originals=originals))
        abandoned = await self._abandoned_users()
        if shown := sorted(
            f"{user}@{host}" if host else user for user, host in gaining if user not in abandoned
        ):
            raise ImportFailed(
                f"the grants of {', '.join(shown)} allow more in a database named {self.name} than in "
                f"{' or '.join(sorted(originals))}: choose a name that they do not match, or change them"
            )

    async def fill(
        self,
        source: Connection,
        tables: Sequence[Table],
        *,
        pace: Callable[[], Awaitable[None]],
        count: Callable[[Table, int, int], None],
    ) -> None:
        """Create the database with all of these tables, or else remove it if the cluster can be reached.

        Args:
            source: a session on the restored copy, after `catalog.prepare`.
            tables: the tables.
            pace: is awaited before each statement with rows.
            count: is told the table, the rows and the bytes of each statement that is committed.

        Raises:
            WolfScaleError: a server has refused or is lost; it may be raised in an exception group.
        """
        places = {self._table(f"{self._prefix}{number}"): each for number, each in enumerate(tables, 1)}
        try:
            await self._create(places)
            async with open_loaders(self._writer, JOBS, self._records.quoted) as loaders:

                async def send(insert: Insert) -> None:
                    await pace()
                    await loaders.send(insert)

                for place, table in places.items():
                    transfer = await transfer_of(
                        source, table.source, into=place, has_history=table.has_history
                    )
                    await run_transfer(source, table.source, transfer, send, partial(count, table))
                    if table.has_history:
                        await self._check_current_rows(source, table, place)
            await self._define(f"DROP USER IF EXISTS {self._grantee}")
            await self._define(f"DROP TABLE IF EXISTS {self._records.quoted}", [self._records.table])
            await on_leader(self._owner, partial(self._rename, places))
        except BaseException:
            deadline = trio.current_time() + CLEAN_UP_SECONDS
            with trio.CancelScope(shield=True, deadline=deadline), suppress(WolfScaleError):
                await self._remove()
            raise

    async def _create(self, places: dict[Name, Table]) -> None:
        for user in await self._abandoned_users():
            await self._define(f"DROP USER IF EXISTS {user}@localhost")
        await self._define(
            f"CREATE DATABASE IF NOT EXISTS {identifier(self.name)} COMMENT '{self._account.user}'"
        )
        if await on_leader(self._owner, self._comment) != self._account.user:
            raise await self._taken()
        await self._define(
            f"CREATE USER IF NOT EXISTS {self._grantee} IDENTIFIED VIA mysql_native_password "
            f"USING {literal(password_hash(self._account))} PASSWORD EXPIRE NEVER"
        )
        # A switchover then ends the loaders' sessions, as it does an import's, and refuses no statement.
        await self._define(f"GRANT READ_ONLY ADMIN, CONNECTION ADMIN ON *.* TO {self._grantee}")
        await self._define(
            "GRANT SELECT, INSERT, UPDATE, DELETE, DROP, CREATE TEMPORARY TABLES "
            f"ON {identifier(escaped(self.name))}.* TO {self._grantee}"
        )
        await self._define(
            f"CREATE TABLE IF NOT EXISTS {self._records.quoted} "
            "(name VARBINARY(64) PRIMARY KEY, value VARBINARY(64)) ENGINE=InnoDB",
            [self._records.table],
        )
        for place, table in places.items():
            advice = f"it stands for {table.source.quoted}, which `wolfscale restore` can bring back"
            definer = Definer(self._owner, is_mysql=False, advice=advice)
            await definer.run(place, f"CREATE TABLE {place.quoted} {table.body}")
        await on_leader(self._writer, self._restore_zone)

    async def _restore_zone(self, session: Connection) -> None:
        write = f"REPLACE INTO {self._records.quoted} VALUES ('zone', UUID())"
        for statement in ("BEGIN", write, RESTORE_ZONE, "COMMIT"):
            await session.query(statement)

    async def _check_current_rows(self, source: Connection, table: Table, place: Name) -> None:
        """Check that current rows have not become history: their `row_end` depends on MariaDB's version."""
        query = "SELECT 1 FROM {} LIMIT 1"
        found = await on_leader(self._owner, lambda leader: leader.value(query.format(place.quoted)))
        if found != await source.value(query.format(table.source.quoted)):
            raise ImportFailed(
                f"the leader would store the rows of {table.source} as history: run the command on its "
                "machine"
            )

    async def _rename(self, places: dict[Name, Table], session: Connection) -> None:
        moves = {place: self._table(table.name) for place, table in places.items()}
        present = (await objects_in(session, self.name)).keys()
        is_done = present >= set(moves.values()) and present.isdisjoint(moves)
        if is_done and await self._comment(session) == self._account.user:
            return
        async with self._owner.marked_ddl(session, [each.table for each in (*moves, *moves.values())]):
            await session.query(
                f"RENAME TABLE {', '.join(f'{a.quoted} TO {b.quoted}' for a, b in moves.items())}"
            )

    async def _remove(self) -> None:
        await self._define(f"DROP USER IF EXISTS {self._grantee}")
        is_own = await on_leader(self._owner, self._comment) == self._account.user
        if is_own and await self._has_only(self._prefix):
            await self._define(f"DROP DATABASE IF EXISTS {identifier(self.name)}")

    async def _taken(self) -> ImportFailed:
        comment = await on_leader(self._owner, self._comment) or ""
        if comment.startswith(USER_PREFIX) and await self._has_only(UNFINISHED):
            return ImportFailed(
                f"the database {self.name} belongs to another restore, and has no finished table: unless "
                "that restore still runs, drop the database, and run the command again"
            )
        return ImportFailed(f"the database {self.name} exists: name a new one with --into")

    async def _has_only(self, prefix: str) -> bool:
        found = await on_leader(self._owner, partial(objects_in, database=self.name))
        return all(each.name.startswith(prefix) for each in found)

    async def _abandoned_users(self) -> list[str | None]:
        result = await on_leader(self._owner, lambda leader: leader.query(_ABANDONED_ACCOUNTS))
        return [user for (user,) in result.rows]

    async def _comment(self, session: Connection) -> str | None:
        return await session.value(
            f"SELECT schema_comment FROM information_schema.schemata WHERE schema_name = {literal(self.name)}"
        )

    async def _define(self, statement: str, tables: Collection[TableName] = ()) -> None:
        """Run idempotent DDL. Its DDL marker names its tables, so that a crash puts no others in doubt."""

        async def work(session: Connection) -> None:
            async with self._owner.marked_ddl(session, tables):
                await query_unchecked(session, statement)

        await on_leader(self._owner, work)

    def _table(self, name: str) -> Name:
        return Name(kind=Kind.TABLE, database=self.name, name=name)
