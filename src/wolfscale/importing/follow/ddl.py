"""This module runs the source's DDL on the leader, in the settings that it had there, and exactly once.

DDL cannot share a transaction with the position. So the position first names the session that is going to
run it, and after a change of leader the cluster's log shows whether that session has.
"""

import struct

from wolfscale.cluster.client.target import Target, is_transient
from wolfscale.importing import from_mysql
from wolfscale.importing.copy.definitions import Definer
from wolfscale.importing.errors import ImportFailed, StatementStop
from wolfscale.importing.follow.statements import created_routine
from wolfscale.importing.follow.transactions import Transactions
from wolfscale.importing.records import Attempt
from wolfscale.mysql.binlog.gtid import parse_gtid_position
from wolfscale.mysql.binlog.query import Query
from wolfscale.mysql.binlog.status_variables import Variable
from wolfscale.mysql.changed_tables import changed_tables
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.literals import identifier, literal

_NO_CHECK_CONSTRAINTS, _EXPLICIT_DEFAULTS, _NO_FOREIGN_KEYS, _IF_EXISTS = 1 << 15, 1 << 24, 1 << 26, 1 << 28
_TRUNCATES_FRACTIONS = 1 << 32
"""MySQL's sql_mode has this flag of its own; the lower bits are MariaDB's too."""
_AMBIGUOUS = frozenset({"big5", "cp932", "gbk", "shift-jis"})
"""The second byte of a character may be a quote in these codecs, which the cluster's checks would misread."""


class DdlRunner:
    """This class runs the DDL of one source.

    Args:
        target: the cluster.
        transactions: the owner of the position.
        is_mysql: whether the source is MySQL.
        time_zone: the source's `system_time_zone`.
    """

    def __init__(self, target: Target, transactions: Transactions, *, is_mysql: bool, time_zone: str) -> None:
        self._target = target
        self._transactions = transactions
        self._is_mysql = is_mysql
        self._time_zone = time_zone

    async def run(self, query: Query, *, database: str, instead: str = "") -> None:
        """Run a statement unless an earlier attempt has; the caller then moves the position past it.

        Args:
            query: the source's statement.
            database: the default database; empty for none.
            instead: the statement that the operator has put in its place.

        Raises:
            StatementStop: the statement cannot be run, or may have been.
            ConnectionLost, ServerError: the leader has changed.
        """
        await self._run_once(query, database, instead)
        if routine := created_routine(query):
            await Definer(self._target, is_mysql=self._is_mysql).level_grants([routine])

    async def _run_once(self, query: Query, database: str, instead: str) -> None:
        async with await self._target.connect() as session:
            [(term, written)] = (await session.query("SELECT @@server_id, @@gtid_binlog_pos")).rows
            is_repeatable = not instead and query.tokens[0].word == "TRUNCATE"
            if not is_repeatable and await self._is_done(int(term or 0)):
                return
            after = max((gtid.sequence for gtid in parse_gtid_position(written or "")), default=0)
            attempt = Attempt(term=int(term or 0), connection_id=session.connection_id, after=after)
            try:
                sql = await self._prepared(session, query, database, instead)
                await self._transactions.commit(attempt=attempt)
                tables = changed_tables(sql, database, is_utf8=query.codec == "utf-8")
                async with self._target.marked_ddl(session, tables):
                    await session.query(sql)
            except ImportFailed as error:
                raise StatementStop(f"the source has run DDL that the cluster cannot: {error}") from error
            except ServerError as error:
                if error.errno in (Errno.LOCK_WAIT_TIMEOUT, Errno.LOCK_DEADLOCK):
                    await self._transactions.commit(attempt=None)
                if is_transient(error):
                    raise
                raise StatementStop(f"the source's DDL has failed on the cluster: {error}") from error

    async def _is_done(self, term: int) -> bool:
        attempt = self._transactions.reached.attempt
        if attempt is None:
            return False
        is_done = None
        if attempt.term < term:
            is_done = await self._target.has_defined(
                term=attempt.term, connection_id=attempt.connection_id, after=attempt.after
            )
        if is_done is None:
            raise StatementStop(
                "the source's DDL was interrupted on the cluster, and may have run: check the cluster's "
                "schema"
            )
        return is_done

    async def _prepared(self, session: Connection, query: Query, database: str, instead: str) -> str:
        """Give a session the statement's settings, and return the SQL to send."""
        if database:
            await session.query(f"USE {identifier(database)}")
        settings = self._settings(query) | await _default_collations(session, query)
        if self._is_mysql:
            settings["sql_mode"] = literal(await _mode_for_mysql(session, query.number(Variable.SQL_MODE)))
        own = await session.value("SELECT @@system_time_zone")
        if settings["time_zone"] == "'SYSTEM'" and own != self._time_zone:
            if not instead:
                raise ImportFailed(f"it uses the system's time zone, {self._time_zone} there and {own} here")
            settings["time_zone"] = "DEFAULT"
        if not instead:
            if query.codec in _AMBIGUOUS and not query.sql.isascii():
                raise ImportFailed(f"it is in the character set {query.codec}")
            # The event names the client's character set by a collation, which that variable may not take.
            await session.query(f"SET SESSION collation_connection={self._collation(query, 0)}")
            settings["character_set_client"] = await session.value("SELECT @@character_set_connection")
        await session.query("SET SESSION " + ", ".join(f"{name}={value}" for name, value in settings.items()))
        sql = query.sql.decode(errors="surrogateescape")
        sql = instead or (from_mysql.translated(sql, query.mode) if self._is_mysql else sql)
        return await self._target.checked(session, sql)

    def _collation(self, query: Query, place: int) -> int | str:
        """Return the collation of the client (0), the connection (1) or the server (2)."""
        number = query.number(Variable.CHARACTER_SETS, 2 * place, 2 * place + 2)
        return (from_mysql.collation_of(number) if self._is_mysql else None) or number or "DEFAULT"

    def _settings(self, query: Query) -> dict[str, object]:
        number, flags = query.number, query.number(Variable.FLAGS)
        microseconds = number(Variable.MICROSECONDS) or number(Variable.MYSQL_MICROSECONDS)
        settings: dict[str, object] = {
            "timestamp": f"{query.timestamp}.{microseconds:06}",
            "foreign_key_checks": not flags & _NO_FOREIGN_KEYS,
            "sql_mode": number(Variable.SQL_MODE),
            "auto_increment_increment": number(Variable.AUTO_INCREMENT, 0, 2) or 1,
            "auto_increment_offset": number(Variable.AUTO_INCREMENT, 2, 4) or 1,
            "lc_time_names": number(Variable.LOCALE),
            "innodb_strict_mode": False,
            "time_zone": "DEFAULT",
        }
        if self._is_mysql:
            explicit = (query.variables or {}).get(Variable.MYSQL_EXPLICIT_DEFAULTS) != b"\0"
        else:
            explicit = bool(flags & _EXPLICIT_DEFAULTS)
            settings["check_constraint_checks"] = not flags & _NO_CHECK_CONSTRAINTS
            settings["sql_if_exists"] = bool(flags & _IF_EXISTS)
        settings["explicit_defaults_for_timestamp"] = explicit
        settings["collation_connection"] = self._collation(query, 1)
        settings["collation_server"] = self._collation(query, 2)
        if zone := (query.variables or {}).get(Variable.TIME_ZONE):
            settings["time_zone"] = literal(zone[1:].decode(errors="replace"))
        return settings


async def _mode_for_mysql(session: Connection, bits: int) -> str:
    names = await session.value(f"SET STATEMENT sql_mode={bits % _TRUNCATES_FRACTIONS} FOR SELECT @@sql_mode")
    return from_mysql.sql_mode_of(
        f"{names},{'TIME_TRUNCATE_FRACTIONAL' if bits & _TRUNCATES_FRACTIONS else ''}"
    )


async def _default_collations(session: Connection, query: Query) -> dict[str, object]:
    """Return the setting by which MariaDB 11.2 and later choose a character set's collation, if it exists."""
    if not (await session.query("SHOW VARIABLES LIKE 'character_set_collations'")).rows:
        return {}
    pairs = struct.iter_unpack("<HH", (query.variables or {}).get(Variable.COLLATIONS, b"")[1:])
    chosen = ", ".join(str(collation) for _, collation in pairs) or "NULL"
    names = await session.value(
        "SELECT GROUP_CONCAT(character_set_name, '=', full_collation_name) "
        f"FROM information_schema.collation_character_set_applicability WHERE id IN ({chosen})"
    )
    return {"character_set_collations": literal(names or "")}
