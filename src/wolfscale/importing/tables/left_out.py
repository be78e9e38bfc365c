"""What is not brought is listed, and kept as a script, since after a DROP it exists nowhere else."""

from wolfscale.importing.copy.catalog import Definition, Kind, Name, read_definition
from wolfscale.importing.copy.definitions import LENIENT_MODE
from wolfscale.importing.copy.pieces import reachable
from wolfscale.mysql.client import Connection
from wolfscale.mysql.literals import identifier, literal
from wolfscale.replication.mariadb.schema import SCHEMA

_HEADING = (
    "-- These statements create what `wolfscale restore-tables` has left out, in the ORIGINAL databases.\n"
    "-- Delete those that you do not need, and run the rest with `mariadb --comments`.\n"
    "DELIMITER ;;\nSET NAMES utf8mb4, foreign_key_checks=0;;\n"
)
_AS_IT_IS = (
    f"SET STATEMENT sql_mode='{LENIENT_MODE}', check_constraint_checks=0, innodb_strict_mode=0, "
    "system_versioning_alter_history=KEEP FOR"
)
"""With these settings ALTER TABLE takes all rows, defaults and history that the original could have."""


class LeftOut:
    """This object collects the objects and the parts of tables that are left out.

    Attributes:
        descriptions: a phrase for each.
    """

    def __init__(self) -> None:
        self.descriptions: list[str] = []
        self._statements: dict[Name, list[str]] = {}

    async def add_database(self, session: Connection, database: str) -> None:
        """Keep the options of a database."""
        shown = await read_definition(session, Name(kind=Kind.DATABASE, database=database))
        self._statements[shown.name] = ["ALTER" + shown.statement.removeprefix("CREATE")]

    def add_part(self, table: Name, what: str, clause: str) -> None:
        """Note a part of a table, with the clause of ALTER TABLE that puts it back, if there is one."""
        self.descriptions.append(
            f"{what} of {table.quoted}{'' if clause else ', which the script lacks too'}"
        )
        if clause:
            self._statements.setdefault(table, []).append(f"{_AS_IT_IS} ALTER TABLE {table.quoted} {clause}")

    async def add(self, session: Connection, definition: Definition, why: str = "") -> None:
        """Note an object of the server to which a session leads."""
        name, statement, after = definition.name, definition.statement, []
        zone = "'+00:00'" if name.kind is Kind.TABLE else "DEFAULT"
        if name.kind is Kind.SEQUENCE:
            after = await _resuming(session, name)
        elif name.kind is Kind.EVENT:
            [shown] = (await session.query(f"SHOW CREATE EVENT {name.quoted}")).mappings()
            zone = literal(shown["time_zone"])
            # A replica disables every event, so only the cluster's own table knows which ones ran.
            is_enabled = await session.value(
                f"SELECT 1 FROM {SCHEMA}.enabled_event "
                f"WHERE schema_name = {literal(name.database)} AND event_name = {literal(name.name)}"
            )
            status = "ENABLE" if is_enabled else "DISABLE"
            statement = statement.replace(" PRESERVE DISABLE ON SLAVE ", f" PRESERVE {status} ", 1)
        mode = LENIENT_MODE if definition.sql_mode is None else definition.sql_mode
        self.descriptions.append(f"{name}{why}")
        self._statements[name] = [
            f"SET sql_mode={literal(mode)}, time_zone={zone}, "
            f"character_set_client={literal(definition.character_set)}, "
            f"collation_connection={literal(definition.collation)}",
            f"{statement}\n",  # It may end with a comment.
            "SET NAMES utf8mb4, sql_mode=DEFAULT, time_zone=DEFAULT",
            *after,
        ]

    def script(self) -> bytes:
        """Return a script for the client `mariadb`, in which each object follows those that it needs."""
        views = {name: "".join(each) for name, each in self._statements.items() if name.kind is Kind.VIEW}
        quoted = {name.table: name.quoted for name in views}
        reads = {name.table: [view for view in quoted if quoted[view] in sql] for name, sql in views.items()}

        def place(name: Name) -> tuple[int, int]:
            return list(Kind).index(name.kind), len(reachable([name.table], reads)) if name in views else 0

        parts = [
            "".join(f"{each};;\n" for each in (f"USE {identifier(name.database)}", *self._statements[name]))
            for name in sorted(self._statements, key=place)
        ]
        return "\n".join([_HEADING, *parts]).encode(errors="surrogateescape")


async def _resuming(session: Connection, sequence: Name) -> list[str]:
    """Return the statements after which a sequence repeats no value; SETVAL never moves one back.

    MariaDB does not log each advance of a sequence, so the primary's high-water mark counts too.
    """
    values = await session.query(
        "SELECT LEAST(GREATEST(v, minimum_value), maximum_value) "
        f"FROM {sequence.quoted}, (SELECT next_not_cached_value AS v FROM {sequence.quoted} UNION "
        f"SELECT IF(reserved BETWEEN minimum_value AND maximum_value, reserved, value) "
        f"FROM {SCHEMA}.sequence_value, {sequence.quoted} WHERE schema_name = {literal(sequence.database)} "
        f"AND sequence_name = {literal(sequence.name)}) AS known"
    )
    return [f"DO SETVAL({sequence.quoted}, {value})" for (value,) in values.rows]
