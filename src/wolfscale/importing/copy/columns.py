"""This module reads a table's values in forms from which the cluster stores the same bytes.

A row of a result has the form of the parameters of COM_STMT_BULK_EXECUTE, but for a zero byte before each
value, which an empty string supplies, and for NULL, which travels as a flag. So the source's rows are bound
to a prepared INSERT as they arrive: nothing parses or quotes them, and none can be read as SQL.
"""

from dataclasses import dataclass

from wolfscale.importing.copy.catalog import Name
from wolfscale.mysql.catalog import Catalog
from wolfscale.mysql.client import Connection
from wolfscale.mysql.generated_columns import depending_on_zone, staging
from wolfscale.mysql.literals import identifier

_STAGE = "wolfscale.import_stage"
_PERIOD = ("ROW START", "ROW END")
_NUMBERED = ("enum", "set", "bit", "year", "year(2)")
"""These types travel as numbers; the text of an ENUM's invalid value, for one, may equal that of a member."""
_READ_AS = {
    # A FLOAT is shown with six digits. Its -0 is shown as 0, and only an underflow stores it.
    "float": "IF({0} = 0 AND ATAN2({0}, -1) < 0, -1e-300, CAST({0} AS DOUBLE))",
    "double": "CAST({} AS DOUBLE)",
    **dict.fromkeys(_NUMBERED, "CAST({} AS UNSIGNED)"),
    "year(2)": "IFNULL(YEAR({}), 0)",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Transfer:
    """A transfer has the query for a table's rows, and the INSERT that takes each as its parameters.

    Attributes:
        before, after: the statements, if any, that run before the INSERT's transaction and at its end.
    """

    select: str
    insert: str
    before: tuple[str, ...] = ()
    after: str = ""


async def transfer_of(
    connection: Connection, table: Name, *, into: Name | None = None, has_history: bool = False
) -> Transfer:
    """Return the statements that copy a table. Generated columns are computed again.

    Args:
        connection: a session on the source.
        table: the table.
        into: its name on the cluster, if that is another. The statements then use no other database.
        has_history: whether the table is system-versioned; all versions of its rows are copied.
    """
    [columns] = (await Catalog(connection.query).columns([table.table])).values()
    names, read, bound = [], [], []
    # A row needs a parameter, and the value for a generated column is ignored.
    for column in [each for each in columns if not each.expression] or columns:
        name, kind = identifier(column.name), column.type
        # CAST would cut a value at max_allowed_packet.
        usual = "{}" if kind.endswith(("blob", "text")) else "CAST({} AS BINARY)"
        value = _READ_AS.get(kind, usual).format(name)
        parameter = "CAST(? AS UNSIGNED)" if kind in _NUMBERED else "?"
        names.append(name)
        # With a string in place of the 0, MySQL would shorten a DOUBLE.
        read.append(f"'', ISNULL({name}), '', IFNULL({value}, 0)" if column.is_nullable else f"'', {value}")
        bound.append(f"IF(?, NULL, {parameter})" if column.is_nullable else parameter)
    if has_history:
        period = [identifier(each.name) for each in columns if each.expression in _PERIOD]
        for name in period or ["row_start", "row_end"]:
            names.append(name)
            read.append(f"'', CAST({name} AS BINARY)")
            bound.append("?")
    rows = f"{table.quoted} FOR SYSTEM_TIME ALL" if has_history else table.quoted
    # An index on a virtual column could hide rows from a session in another time zone.
    select = f"SELECT /*!40001 SQL_NO_CACHE */ {', '.join(read)} FROM {rows} USE INDEX ()"
    listed, target = ", ".join(names), (into or table).quoted
    values = f"({listed}) VALUES ({', '.join(bound)})"
    before = ("SET SESSION system_versioning_insert_history=1",) if has_history else ()
    if not depending_on_zone(
        [each._replace(expression="") if each.expression in _PERIOD else each for each in columns]
    ):
        return Transfer(select=select, before=before, insert=f"INSERT INTO {target} {values}")
    stage = f"{identifier(into.database)}.import_stage" if into else _STAGE
    create, copy = staging(target, stage, listed)
    return Transfer(
        select=select, before=(*before, create), insert=f"INSERT INTO {stage} {values}", after=copy
    )
