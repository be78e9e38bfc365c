"""This module reads the definitions in the source's databases, and finds those that cannot be imported."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from wolfscale.cluster.client.target import Target, is_transient
from wolfscale.importing.check.finding import Finding
from wolfscale.importing.check.servers import Server, rows_of
from wolfscale.importing.copy.catalog import Kind, Name, objects_in, show_create
from wolfscale.importing.errors import ImportFailed
from wolfscale.importing.from_mysql import sql_mode_of, translated
from wolfscale.mysql.catalog import Catalog, TableStatus
from wolfscale.mysql.client import Connection
from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.lexer import LexerMode, Token, tokenize, version_number, words_of
from wolfscale.mysql.literals import identifier, literal

_BEFORE_NAME = frozenset(["CALL", "FROM", "INTO", "JOIN", "NEXTVAL", "REFERENCES", "STRAIGHT_JOIN", "UPDATE"])
_NOT_THERE_YET = (Errno.BAD_DB_ERROR, Errno.NO_SUCH_TABLE, Errno.SP_DOES_NOT_EXIST, Errno.UNSUPPORTED_PS)
_CHANGE_IT = "change or drop them on the source"

_LACKS_ENGINE = Finding(
    "the cluster's MariaDB lacks the engine of",
    "on the source, for each: ALTER TABLE ... ENGINE=InnoDB",
)
_KEYLESS = Finding(
    "without a primary key, each changed row may need a scan of its table, so replication is slow for",
    "if they are large, add a primary key on the source first",
    blocks=False,
)
_OLD_TEMPORAL = Finding(
    "row events lack the precision of columns in the temporal format of MariaDB 5.3, as in",
    "on the source, with mysql56_temporal_format = ON, for each: ALTER TABLE ... FORCE",
)
_INVALID_VIEW = Finding(
    "these views use tables, columns or functions that do not exist or that their definer may not use",
    _CHANGE_IT,
)
_NEEDS_KEYS = Finding(
    "the cluster has no plugin for key management, and these tables have ENCRYPTED=YES",
    "give every node the plugin and the keys in [database] options",
)
_CASTS = Finding(
    "in a view, MariaDB gives CAST and CONVERT its own default collation, and may refuse to compare the "
    "result with a column; they are used in",
    "if the result is compared, write COLLATE after it on the source",
    blocks=False,
)
# A table gets a finding if its definition has these words in a row; a quote stands before a value.
_TABLE_RULES = {
    " WITH SYSTEM VERSIONING ": Finding(
        "the history of system-versioned tables cannot be copied exactly",
        "save their history, then on the source, for each: ALTER TABLE ... DROP SYSTEM VERSIONING",
    ),
    " DATA DIRECTORY = ": Finding(
        "these tables have a DATA DIRECTORY, which the cluster's machines may lack",
        "on the source, copy each into a table without it, and swap the two with RENAME TABLE",
    ),
    " ENCRYPTION = 'Y ": Finding(
        "MySQL's ENCRYPTION='Y' is left out of",
        "to keep them encrypted, give every node a plugin for key management and innodb_encrypt_tables first",
        blocks=False,
    ),
    " SRID ": Finding(
        "MariaDB computes in a plane and does not enforce a column's SRID, which is left out of",
        "check the applications' spatial queries",
        blocks=False,
    ),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Definition:
    """A definition is a database or an object in it, as the source shows it.

    Attributes:
        kind: the words after SHOW CREATE.
        name: the quoted and qualified name.
        size: the estimated bytes of a table's rows.
        trouble: what was wrong when the definition was read; `ddl` is then empty.
    """

    kind: str
    name: str
    ddl: str = ""
    sql_mode: str = ""
    engine: str = ""
    size: int = 0
    trouble: Finding | None = None


async def read_definitions(connection: Connection, database: str) -> list[Definition]:
    """Read the definitions of a database and of all that the account can see in it."""
    names = [Name(kind=Kind.DATABASE, database=database), *await objects_in(connection, database)]
    tables = await Catalog(connection.query).tables([database])
    return [await _read(connection, name, tables.get(name.table)) for name in names]


async def _read(connection: Connection, name: Name, status: TableStatus | None) -> Definition:
    found = Definition(kind=name.kind.value, name=name.quoted)
    try:
        ddl, result = await show_create(connection, name)
    except ServerError as error:
        if error.errno == Errno.NO_SUCH_TABLE:
            return found  # it has just been dropped
        problem = f"SHOW CREATE {found.kind} fails on the source with error {error.errno} for"
        remedy = f"grant the account what it lacks, wait for running DDL, or {_CHANGE_IT}"
        return replace(found, trouble=Finding(problem, remedy))
    warnings = await rows_of(connection, "SHOW WARNINGS") if found.kind == "VIEW" and result.warnings else []
    if any(int(number) == Errno.VIEW_INVALID for _, number, _ in warnings):
        return replace(found, trouble=_INVALID_VIEW)
    if status and name.kind in (Kind.TABLE, Kind.SEQUENCE):
        found = replace(found, engine=status.engine, size=status.data_bytes)
    return replace(found, ddl=ddl, sql_mode=result.mappings()[0].get("sql_mode") or "")


async def definition_findings(
    definitions: Sequence[Definition],
    source: Server,
    unchosen: Collection[str],
    target: Target,
    connection: Connection,
) -> list[Finding]:
    """Return one finding for each kind of problem in the definitions.

    Args:
        definitions: all that is to be imported.
        source: the source's facts.
        unchosen: the source's databases that are not imported, without its system schemas.
        target: the cluster.
        connection: a session on its leader, whose default database is changed.
    """
    has_keys = await connection.value(
        "SELECT 1 FROM information_schema.plugins WHERE plugin_type='ENCRYPTION' AND plugin_status='ACTIVE'"
    )
    usable = "SELECT UPPER(engine) FROM information_schema.engines WHERE support IN ('YES', 'DEFAULT')"
    engines = {engine or "" for (engine,) in (await connection.query(usable)).rows}
    # SHOW CREATE leaves out the database, and a name without one is not parsed.
    await connection.query("USE mysql")
    groups: dict[str, tuple[Finding, list[str]]] = {}
    for definition in definitions:
        found = [definition.trouble]
        if definition.ddl:
            mode = LexerMode.of(definition.sql_mode, version_number(source.version))
            # MySQL shows some of a table's attributes in comments that MariaDB skips.
            tokens = tokenize(definition.ddl.replace("/*!8", "/*!0"), mode).tokens
            found += _references(definition, tokens, unchosen)
            if definition.kind == "TABLE":
                found += _of_table(definition, tokens, engines, has_keys=bool(has_keys))
            elif definition.kind == "VIEW" and source.is_mysql and "UTF8MB4" in words_of(tokens):
                found.append(_CASTS)
            found.append(await _refusal(definition, mode if source.is_mysql else None, target, connection))
        for finding in dict.fromkeys(filter(None, found)):
            _, names = groups.setdefault(finding.problem, (finding, []))
            names.append(f"{definition.kind.lower()} {definition.name}")
    return [finding.about(names) for finding, names in groups.values()]


def _of_table(
    table: Definition, tokens: Sequence[Token], engines: Collection[str], *, has_keys: bool
) -> Iterator[Finding]:
    words = " ".join([*(token.word or "'" + token.value.upper().replace(" ", "_") for token in tokens), ""])
    yield from (finding for part, finding in _TABLE_RULES.items() if part in words)
    if table.engine.upper() not in engines:
        yield _LACKS_ENGINE
    if table.engine == "InnoDB" and " PRIMARY KEY " not in words:
        yield _KEYLESS
    if not has_keys and (" 'ENCRYPTED = YES " in words or " 'ENCRYPTED = 'YES " in words):
        yield _NEEDS_KEYS
    if any("mariadb-5.3" in table.ddl[left.end : right.start] for left, right in pairwise(tokens)):
        yield _OLD_TEMPORAL


def _references(
    definition: Definition, tokens: Sequence[Token], unchosen: Collection[str]
) -> Iterator[Finding]:
    """Yield a finding for each database that a definition uses and that is not imported."""
    before = ""
    for place, name in enumerate(tokens):
        after = [token.word for token in tokens[place + 1 : place + 4]] if name.value in unchosen else []
        # Elsewhere the name before a dot may be that of a table.
        if after[:1] == ["."] and (before in _BEFORE_NAME or after[2:] == ["("]):
            # A program is created without a look at its tables.
            blocks = definition.kind in ("TABLE", "VIEW")
            yield Finding(
                f"the database {identifier(name.value)} is not imported, but is needed "
                + ("to create" if blocks else "to run"),
                f"import it too, or {_CHANGE_IT}",
                blocks,
            )
        before = before if name.word == "(" else name.word


async def _refusal(
    definition: Definition, mysql_mode: LexerMode | None, target: Target, connection: Connection
) -> Finding | None:
    """Return why the cluster would not take a definition. Its MariaDB parses it, and does not run it."""
    ddl, sql_mode = definition.ddl, definition.sql_mode
    try:
        if mysql_mode is not None:
            ddl, sql_mode = translated(ddl, mysql_mode), sql_mode and sql_mode_of(sql_mode)
    except ImportFailed as error:
        problem, _, remedy = str(error).partition(": ")
        return Finding(f"{problem}, as in", remedy)
    try:
        text = literal((await target.checked(connection, ddl)).encode(errors="surrogateescape"))
        try:
            if sql_mode:
                await connection.query(f"SET SESSION sql_mode={literal(sql_mode)}")
            await connection.query(f"PREPARE checked FROM CONVERT({text} USING utf8mb4)")
        finally:
            if sql_mode:
                await connection.query("SET SESSION sql_mode=0")
    except ImportFailed as error:
        return Finding(f"the cluster refuses a statement ({error}) in", _CHANGE_IT)
    except ServerError as error:
        if is_transient(error):
            raise
        if error.errno not in _NOT_THERE_YET:
            problem = f"the cluster's MariaDB responds with error {error.errno} to the definition of"
            return Finding(problem, f"{_CHANGE_IT}; the message for the first is: {error.message}")
    return None
