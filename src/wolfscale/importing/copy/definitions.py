"""This module creates the source's objects on the cluster, each in a session of its own."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from wolfscale.cluster.client.target import Target, on_leader
from wolfscale.importing.copy.catalog import Definition, Kind, Name
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.from_mysql import COLLATIONS, sql_mode_of, translated
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.lexer import LexerMode
from wolfscale.mysql.literals import identifier, literal

LENIENT_MODE = "NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES,NO_ENGINE_SUBSTITUTION"
"""In this mode the cluster takes every value that the source can hold."""

# An older source names no collation where it means the character set's built-in default.
_SESSION = (
    "SET foreign_key_checks=0, innodb_strict_mode=0 /*M!101000 , explicit_defaults_for_timestamp=1 */ "
    "/*M!110202 , character_set_collations='' */"
)
_ALREADY_DONE = frozenset(
    {
        Errno.TABLE_EXISTS_ERROR,
        Errno.SP_ALREADY_EXISTS,
        Errno.TRG_ALREADY_EXISTS,
        Errno.NONEXISTING_PROC_GRANT,
    }
)
_AS_INVOKER = (" SQL SECURITY DEFINER VIEW `", " SQL SECURITY INVOKER VIEW `")
_ROUTINES = frozenset({Kind.PACKAGE, Kind.PACKAGE_BODY, Kind.FUNCTION, Kind.PROCEDURE})
_DEFINER = (
    "SELECT User, Host FROM mysql.proc JOIN mysql.global_priv ON definer = CONCAT(User, '@', Host) "
    "WHERE db = {} AND name = {} AND type = {} AND Host <> ''"
)


class _LacksTable(ImportFailed):
    """A statement names a table or view that does not exist."""


class Definer:
    """A definer runs the DDL of a copy, through changes of leader.

    Args:
        target: the cluster.
        is_mysql: whether the definitions are MySQL's.
        advice: what the operator can do about a definition that the cluster refuses.
    """

    def __init__(
        self, target: Target, *, is_mysql: bool, advice: str = "change or drop it on the source"
    ) -> None:
        self._advice = advice
        self._target = target
        self._is_mysql = is_mysql
        self._databases: dict[str, Definition] = {}

    async def create(self, definitions: Sequence[Definition]) -> None:
        """Create objects in their order, and views after all others.

        Raises:
            ImportFailed: the cluster refuses a definition.
        """
        routines = [each.name for each in definitions if each.name.kind in _ROUTINES]
        for definition in definitions:
            if definition.name.kind is not Kind.VIEW:
                await self._create(definition)
        await self.level_grants(routines, [each for each in definitions if each.name.kind is Kind.VIEW])

    async def level_grants(self, routines: Sequence[Name], views: Sequence[Definition] = ()) -> None:
        """Grant and revoke what only replicas have granted to new routines' definers (MARIADB.md, 31.27).

        Views are created in between, since one can call a function only if the function's definer may.
        """
        await self._change_definers_grants(routines, "GRANT {} TO {}")
        await self._create_views(views)
        await self._change_definers_grants(routines, "REVOKE {} FROM {}")

    async def _create_views(self, views: Sequence[Definition]) -> None:
        """Create each view while those that it reads do not depend on their definers' grants.

        Grants on tables can be made only after the copy.
        """
        made = []
        while views:
            waiting = []
            for view in views:
                try:
                    await self._create(replace(view, statement=view.statement.replace(*_AS_INVOKER, 1)))
                    made.append(view)
                except _LacksTable:
                    waiting.append(view)
                    if len(waiting) == len(views):
                        raise
            views = waiting
        for view in reversed(made):
            await self._create(
                replace(view, statement=view.statement.replace("CREATE", "CREATE OR REPLACE", 1))
            )

    async def run(self, name: Name, sql: str, settings: str = "") -> None:
        """Run a statement that creates or sets up an object, and that may be repeated.

        Args:
            name: the object.
            sql: the statement.
            settings: more assignments to variables of the session.

        Raises:
            ImportFailed: the cluster refuses the statement.
        """
        was_sent = False

        async def attempt(connection: Connection) -> None:
            nonlocal was_sent
            await connection.query(f"{_SESSION}, sql_mode='{LENIENT_MODE}'")
            if name.kind is not Kind.DATABASE:
                await connection.query(f"USE {identifier(name.database)}")
            checked = await self._target.checked(connection, sql)
            if settings:
                await connection.query(f"SET {settings}")
            has_rows = name.kind in {Kind.TABLE, Kind.SEQUENCE}
            async with self._target.marked_ddl(connection, [name.table] if has_rows else []):
                is_repeated, was_sent = was_sent, True
                try:
                    await connection.query(checked)
                except ServerError as error:
                    if not (is_repeated and error.errno in _ALREADY_DONE):
                        raise

        try:
            await on_leader(self._target, attempt)
        except ServerError as error:
            kind = _LacksTable if error.errno == Errno.NO_SUCH_TABLE else ImportFailed
            raise kind(self._refusal(name, f"{error.message} ({error.errno})")) from error
        except ImportFailed as error:
            raise ImportFailed(self._refusal(name, str(error))) from error

    async def _create(self, definition: Definition) -> None:
        name = definition.name
        database = Name(kind=Kind.DATABASE, database=name.database)
        if name.kind is Kind.DATABASE:
            self._databases[name.database] = definition
            await self.run(name, f"CREATE DATABASE IF NOT EXISTS {name.quoted}")
            await self._set_options(name)
            return
        # A stored program keeps the collation that its database has at its creation.
        theirs = definition.database_collation
        is_other = theirs and f" COLLATE {theirs} " not in self._databases[name.database].statement
        if is_other:
            await self.run(database, f"ALTER DATABASE {database.quoted} COLLATE {self._collation(theirs)}")
        await self.run(name, self._statement(definition), self._settings(definition))
        if is_other:
            await self._set_options(database)

    async def _change_definers_grants(self, routines: Sequence[Name], form: str) -> None:
        for routine in routines:
            query = _DEFINER.format(*map(literal, (routine.database, routine.name, routine.kind.value)))
            for user, host in (await on_leader(self._target, partial(Connection.query, sql=query))).rows:
                granted = f"EXECUTE, ALTER ROUTINE ON {routine.kind.value} {routine.quoted}"
                account = f"{identifier(user or '')}@{identifier(host or '')}"
                # Only in this mode does GRANT know packages.
                await self.run(routine, form.format(granted, account), "sql_mode=ORACLE")

    async def _set_options(self, database: Name) -> None:
        statement = self._statement(self._databases[database.database])
        await self.run(database, "ALTER" + statement.removeprefix("CREATE"))

    def _statement(self, definition: Definition) -> str:
        if not self._is_mysql:
            return definition.statement
        try:
            return translated(definition.statement, LexerMode.of(definition.sql_mode or ""))
        except ImportFailed as error:
            raise ImportFailed(self._refusal(definition.name, str(error))) from error

    def _settings(self, definition: Definition) -> str:
        if (mode := definition.sql_mode) is None:
            mode = LENIENT_MODE
        elif self._is_mysql:
            mode = sql_mode_of(mode)
        return (
            f"sql_mode={literal(mode)}, "
            f"character_set_client={literal(definition.character_set)}, "
            f"collation_connection={self._collation(definition.collation)}"
        )

    def _collation(self, name: str) -> str:
        return literal(COLLATIONS.get(name, name) if self._is_mysql else name)

    def _refusal(self, name: Name, reason: str) -> str:
        return f"{name} cannot be created on the cluster: {reason}; {self._advice}"
