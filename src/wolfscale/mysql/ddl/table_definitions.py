"""These rules find table DDL from which replicas may build a different table than the leader (pure).

MariaDB does not log `CREATE TABLE ... SELECT`, or `CREATE TABLE ... LIKE` a temporary table, as they were
sent. It logs the definition of the resulting table instead (sql/sql_table.cc, sql/sql_insert.cc). That
definition may lack two things, and each makes the servers differ without an error:

* For LIKE it lacks the character set, so replicas use their database's default.
* It lacks whatever `SHOW CREATE TABLE` omits under the session's sql_mode: engine, character set, comments,
  and under some modes AUTO_INCREMENT.

Other statements are logged as they were sent, but have a different effect on replicas: a CREATE that names no
engine (see `table_engines`), an ALTER that depends on the order of the rows (see `table_changes`), and RENAME
TABLE of a temporary table, which replicas do not have.
"""

import itertools
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from wolfscale.mysql.cursor import NAME_KINDS, Cursor
from wolfscale.mysql.ddl.table_changes import (
    depends_on_order,
    has_nondeterministic_default,
    numbered_column,
)
from wolfscale.mysql.ddl.table_engines import engine_place
from wolfscale.mysql.ddl.versioned_cascades import cascades, is_versioned
from wolfscale.mysql.lexer import Token, TokenKind, words_of
from wolfscale.mysql.mariadb_versions import BLOCK_ENCRYPTION_MODE, Version

LOSSY_MODES = (
    "ANSI",
    "DB2",
    "MAXDB",
    "MSSQL",
    "MYSQL323",
    "MYSQL40",
    "NO_FIELD_OPTIONS",
    "NO_KEY_OPTIONS",
    "NO_TABLE_OPTIONS",
    "ORACLE",
    "POSTGRESQL",
)
"""Under these sql_mode flags, SHOW CREATE TABLE omits parts of a table's definition."""

_EXPRESSION_SETTINGS = ("DEFAULT_REGEX_FLAGS", "DEFAULT_WEEK_FORMAT", "DIV_PRECISION_INCREMENT")
_ENCRYPTION_MODE = "BLOCK_ENCRYPTION_MODE"
_NAME_KINDS = (*NAME_KINDS, TokenKind.NUMBER)
_MAX_OVERLAP = 8
"""DDL is read no further than this many later heads of its kind; in valid SQL it has ended by then."""


def expression_settings(version: Version) -> tuple[str, ...]:
    """Return the unlogged variables that affect how ALTER TABLE computes defaults and generated columns."""
    if BLOCK_ENCRYPTION_MODE.is_in(version):
        return (_ENCRYPTION_MODE, *_EXPRESSION_SETTINGS)
    return _EXPRESSION_SETTINGS


def _lossless_prefix() -> bytes:
    expression = "CONCAT(',',@@sql_mode,',')"
    for mode in LOSSY_MODES:
        expression = f"REPLACE({expression},',{mode},',',')"
    return f"SET STATEMENT sql_mode={expression} FOR ".encode()


LOSSLESS = _lossless_prefix()
"""With this prefix, a statement is parsed in the session's sql_mode but executed without `LOSSY_MODES`."""


@dataclass(frozen=True, slots=True)
class TableCopy:
    """This record names the new table and the source table of a CREATE TABLE ... LIKE.

    Attributes:
        schema: the new table's schema, or None for the default schema.
        name: the new table's name.
        source_schema: the source table's schema, or None for the default schema.
        source: the source table's name.
    """

    schema: str | None
    name: str
    source_schema: str | None
    source: str

    @property
    def source_sql(self) -> str:
        """Return the name of the source table, quoted for SQL."""
        return qualified(self.source_schema, self.source)


@dataclass(frozen=True, slots=True, kw_only=True)
class LoggedTables:
    """This record lists the table DDL in a query that must be checked before it runs on the leader.

    Attributes:
        copies: the CREATE TABLE ... LIKE statements.
        from_query: whether the SQL contains a CREATE TABLE ... SELECT.
        alone: whether the SQL consists of one CREATE statement.
        temporary: the temporary tables that the SQL creates, without their schemas.
        changes_schema: whether the SQL may change the default schema, or a schema's character set.
        changes_mode: whether the SQL may set sql_mode to a value that includes one of `LOSSY_MODES`.
        renamed: the source tables of RENAME TABLE, each with its schema or None.
        altered: whether the SQL contains an ALTER TABLE.
        filled: whether an ALTER TABLE adds a column whose default may differ between servers.
        numbered: the tables whose ALTER TABLE depends on the row order, each with the existing column that
            becomes AUTO_INCREMENT, or None.
        versioned: the tables to which an ALTER TABLE adds system versioning.
        cascading: the tables to which an ALTER TABLE adds a foreign key with CASCADE or SET NULL.
        default_engine: whether the SQL creates a table or sequence in the session's default engine.
        engine_at: the offset at which an ENGINE clause has to be inserted, if `alone` is true.
        changes_engine: whether the SQL may change the session's default engine.
        changes_expressions: whether the SQL may change one of `expression_settings`.
    """

    copies: tuple[TableCopy, ...] = ()
    from_query: bool = False
    alone: bool = False
    temporary: frozenset[str] = frozenset()
    changes_schema: bool = False
    changes_mode: bool = False
    renamed: tuple[tuple[str | None, str], ...] = ()
    altered: bool = False
    filled: bool = False
    numbered: tuple[tuple[str | None, str, str | None], ...] = ()
    versioned: tuple[tuple[str | None, str], ...] = ()
    cascading: tuple[tuple[str | None, str], ...] = ()
    default_engine: bool = False
    engine_at: int | None = None
    changes_engine: bool = False
    changes_expressions: bool = False

    def __or__(self, other: LoggedTables) -> LoggedTables:
        """Merge the table DDL of two statements of one multi-statement query."""
        return merged([self, other])


def merged(parts: Sequence[LoggedTables]) -> LoggedTables:
    """Merge the table DDL of the statements of one multi-statement query."""
    return LoggedTables(
        copies=tuple(each for part in parts for each in part.copies),
        from_query=any(part.from_query for part in parts),
        temporary=frozenset(each for part in parts for each in part.temporary),
        changes_schema=any(part.changes_schema for part in parts),
        changes_mode=any(part.changes_mode for part in parts),
        renamed=tuple(each for part in parts for each in part.renamed),
        altered=any(part.altered for part in parts),
        filled=any(part.filled for part in parts),
        numbered=tuple(each for part in parts for each in part.numbered),
        versioned=tuple(each for part in parts for each in part.versioned),
        cascading=tuple(each for part in parts for each in part.cascading),
        default_engine=any(part.default_engine for part in parts),
        changes_engine=any(part.changes_engine for part in parts),
        changes_expressions=any(part.changes_expressions for part in parts),
    )


def qualified(schema: str | None, name: str) -> str:
    """Return a table name quoted for SQL, with its schema if one is given."""
    return ".".join("`" + part.replace("`", "``") + "`" for part in (schema, name) if part is not None)


def logged_tables(tokens: Sequence[Token]) -> LoggedTables | None:
    """Return the table DDL that the tokens contain, or None if nothing needs to be checked."""
    words = words_of(tokens)
    renamed = tuple(_renamed(tokens)) if "RENAME" in words else ()
    altered = words >= {"ALTER", "TABLE"}
    if not renamed and not altered and not ("CREATE" in words and words & {"TABLE", "SEQUENCE"}):
        return None
    alone = tokens[0].word == "CREATE"
    copies: list[TableCopy] = []
    temporary: set[str] = set()
    from_query = default_engine = False
    engine_at = None
    for statement in _from_heads(tokens, "CREATE", _creation):
        cursor = Cursor(statement)
        kind = _creation(cursor)
        if (target := _table_name(cursor)) is None:
            continue
        if kind.startswith("TEMPORARY"):
            temporary.add(target[1])
            continue
        after_name = cursor.at
        cursor.accept("(")
        if cursor.accept("LIKE"):
            if source := _table_name(cursor):
                copies.append(TableCopy(*target, *source))
            continue
        from_query |= kind == "TABLE" and _has_query(cursor)
        engine_at = engine_place(statement, after_name, sequence=kind == "SEQUENCE")
        default_engine |= engine_at is not None
    alterations = list(_alterations(tokens)) if altered else []
    return replace(
        what_changes(tokens),
        copies=tuple(copies),
        from_query=from_query,
        alone=alone,
        temporary=frozenset(temporary),
        renamed=renamed,
        altered=altered,
        filled=has_nondeterministic_default(tokens),
        numbered=tuple(
            (*table, numbered_column(statement))
            for table, statement in alterations
            if depends_on_order(statement)
        ),
        versioned=tuple(table for table, statement in alterations if is_versioned(statement)),
        cascading=tuple(table for table, statement in alterations if cascades(statement)),
        default_engine=default_engine,
        engine_at=engine_at if alone else None,
    )


def what_changes(tokens: Sequence[Token]) -> LoggedTables:
    """Return the settings that the SQL may change and on which table DDL depends, going by its words."""
    words = words_of(tokens)
    return LoggedTables(
        changes_schema=bool(words & {"USE", "DATABASE", "SCHEMA"}),
        changes_mode=_may_lose_options(tokens),
        changes_engine=bool(words & {"DEFAULT_STORAGE_ENGINE", "STORAGE_ENGINE"}),
        changes_expressions=not words.isdisjoint((_ENCRYPTION_MODE, *_EXPRESSION_SETTINGS)),
    )


def altered_table(tokens: Sequence[Token]) -> tuple[str | None, str, int] | None:
    """Return the schema, the name and the index after the name if the tokens begin with ALTER TABLE."""
    cursor = Cursor(tokens)
    return (*name, cursor.at) if (name := _alteration(cursor)) else None


def indexed_table(tokens: Sequence[Token]) -> tuple[str | None, str, int] | None:
    """Return the same as `altered_table` for a CREATE INDEX or DROP INDEX."""
    cursor = Cursor(tokens)
    is_index = cursor.word() in ("CREATE", "DROP") and "INDEX" in (cursor.word(1), cursor.word(2))
    name = _table_name(cursor) if is_index and cursor.seek("ON") and cursor.accept("ON") else None
    return (*name, cursor.at) if name else None


def _from_heads(
    tokens: Sequence[Token], verb: str, head: Callable[[Cursor], object]
) -> Iterator[Sequence[Token]]:
    """Yield the tokens from each place at which a verb begins a head, without copying the rest each time."""
    verbs = (at for at, token in enumerate(tokens) if token.word == verb)
    starts = [at for at in verbs if not (at and tokens[at - 1].word == "SHOW") and head(Cursor(tokens, at))]
    for start, end in itertools.zip_longest(starts, starts[_MAX_OVERLAP:]):
        yield tokens[start:end]


def _alteration(cursor: Cursor) -> tuple[str | None, str] | None:
    """Pass ALTER [ONLINE] [IGNORE] TABLE [IF EXISTS] and a name, and return the name."""
    if not cursor.accept("ALTER"):
        return None
    cursor.skip(("ONLINE", "OFFLINE", "IGNORE"))
    if not cursor.accept("TABLE"):
        return None
    cursor.accept("IF", "EXISTS")
    return _table_name(cursor)


def _alterations(tokens: Sequence[Token]) -> Iterator[tuple[tuple[str | None, str], Sequence[Token]]]:
    """Yield the table and the tokens of each ALTER TABLE in the SQL."""
    for statement in _from_heads(tokens, "ALTER", _alteration):
        cursor = Cursor(statement)
        if table := _alteration(cursor):
            cursor.seek(";")
            yield table, statement[: cursor.at]


def _renamed(tokens: Sequence[Token]) -> Iterator[tuple[str | None, str]]:
    for statement in _from_heads(tokens, "RENAME", lambda cursor: cursor.word(1) in ("TABLE", "TABLES")):
        cursor = Cursor(statement, 2)
        cursor.accept("IF", "EXISTS")
        while source := _table_name(cursor):
            yield source
            if not (cursor.seek(",", ";") and cursor.accept(",")):
                break


def _may_lose_options(tokens: Sequence[Token]) -> bool:
    """Return whether the SQL mentions sql_mode, except to set it to a literal without `LOSSY_MODES`."""
    for number, token in enumerate(tokens):
        if token.word != "SQL_MODE":
            continue
        match tokens[number + 1 : number + 4]:
            case [Token(word="=" | ":="), Token(kind=TokenKind.STRING) as value, *rest]:
                if rest and rest[0].word not in (",", ";", "FOR"):
                    return True
                if not {part.strip().upper() for part in value.value.split(",")}.isdisjoint(LOSSY_MODES):
                    return True
            case _:
                return True
    return False


def _creation(cursor: Cursor) -> str:
    """Pass CREATE [OR REPLACE] [TEMPORARY] {TABLE | SEQUENCE} [IF NOT EXISTS], and return the kind or ""."""
    cursor.accept("CREATE")
    cursor.accept("OR", "REPLACE")
    temporary = "TEMPORARY " if cursor.accept("TEMPORARY") else ""
    kind = next(filter(cursor.accept, ("TABLE", "SEQUENCE")), "")
    cursor.accept("IF", "NOT", "EXISTS")
    return kind and temporary + kind


def _table_name(cursor: Cursor) -> tuple[str | None, str] | None:
    cursor.accept(".")  # in ODBC syntax, a leading dot means the default schema
    return cursor.name(None, _NAME_KINDS)


def _has_query(cursor: Cursor) -> bool:
    while cursor.seek(";", "SELECT", "VALUES") and not cursor.sees(";"):
        if cursor.accept("SELECT") or (cursor.accept("VALUES") and cursor.sees("(")):
            return True
    return False
