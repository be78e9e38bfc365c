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
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from wolfscale.mysql.ddl.table_changes import (
    depends_on_order,
    has_nondeterministic_default,
    numbered_column,
)
from wolfscale.mysql.ddl.table_engines import engine_place
from wolfscale.mysql.ddl.versioned_cascades import cascades, is_versioned
from wolfscale.mysql.lexer import Token, TokenKind, starts_with, words_of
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
        return LoggedTables(
            copies=self.copies + other.copies,
            from_query=self.from_query or other.from_query,
            temporary=self.temporary | other.temporary,
            changes_schema=self.changes_schema or other.changes_schema,
            changes_mode=self.changes_mode or other.changes_mode,
            renamed=self.renamed + other.renamed,
            altered=self.altered or other.altered,
            filled=self.filled or other.filled,
            numbered=self.numbered + other.numbered,
            versioned=self.versioned + other.versioned,
            cascading=self.cascading + other.cascading,
            default_engine=self.default_engine or other.default_engine,
            changes_engine=self.changes_engine or other.changes_engine,
            changes_expressions=self.changes_expressions or other.changes_expressions,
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
    for start in _creations(tokens):
        creation = _creation(tokens, start)
        target = _table_name(tokens, creation.place)
        if target is None:
            continue
        schema, name, place = target
        if creation.temporary:
            temporary.add(name)
            continue
        after_name = place
        if place < len(tokens) and tokens[place].word == "(":
            place += 1
        if place < len(tokens) and tokens[place].word == "LIKE":
            source = _table_name(tokens, place + 1)
            if source is not None:
                copies.append(TableCopy(schema, name, source[0], source[1]))
            continue
        from_query |= not creation.sequence and _has_query(tokens[place:])
        engine_at = engine_place(tokens, after_name, sequence=creation.sequence)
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


def altered_table(tokens: Sequence[Token], start: int) -> tuple[str | None, str, int] | None:
    """Return the schema, the name and the index after the name if an ALTER TABLE begins at `start`."""
    place = start + 1
    while place < len(tokens) and tokens[place].word in ("ONLINE", "OFFLINE", "IGNORE"):
        place += 1
    if not starts_with(tokens[start:place], ("ALTER",)) or not starts_with(tokens[place:], ("TABLE",)):
        return None
    return _table_name(tokens, place + (3 if starts_with(tokens[place + 1 :], ("IF", "EXISTS")) else 1))


def indexed_table(tokens: Sequence[Token]) -> tuple[str | None, str, int] | None:
    """Return the same as `altered_table` for a CREATE INDEX or DROP INDEX."""
    words = [token.word for token in tokens]
    is_index = "INDEX" in words[1:3] and words[0] in ("CREATE", "DROP") and "ON" in words
    return _table_name(tokens, words.index("ON") + 1) if is_index else None


def _alterations(tokens: Sequence[Token]) -> Iterator[tuple[tuple[str | None, str], Sequence[Token]]]:
    """Yield the table and the tokens of each ALTER TABLE in the SQL."""
    for start, token in enumerate(tokens):
        if token.word == "ALTER" and (target := altered_table(tokens, start)) is not None:
            yield target[:2], list(itertools.takewhile(lambda token: token.word != ";", tokens[start:]))


def _renamed(tokens: Sequence[Token]) -> Iterator[tuple[str | None, str]]:
    for number, token in enumerate(tokens[:-1]):
        if token.word != "RENAME" or tokens[number + 1].word not in ("TABLE", "TABLES"):
            continue
        place = number + 2
        if starts_with(tokens[place:], ("IF", "EXISTS")):
            place += 2
        while (source := _table_name(tokens, place)) is not None:
            yield source[:2]
            place = source[2]
            while place < len(tokens) and tokens[place].word not in (",", ";"):
                place += 1
            if place >= len(tokens) or tokens[place].word == ";":
                break
            place += 1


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


def _creations(tokens: Sequence[Token]) -> Iterator[int]:
    return (
        number
        for number, token in enumerate(tokens)
        if token.kind is TokenKind.WORD
        and token.word == "CREATE"
        and not (number and tokens[number - 1].word == "SHOW")
    )


@dataclass(frozen=True, slots=True)
class _Creation:
    """In a parsed CREATE, `place` is the index of the table name, or the token count if there is no table."""

    place: int
    temporary: bool = False
    sequence: bool = False


def _creation(tokens: Sequence[Token], start: int) -> _Creation:
    """Parse CREATE [OR REPLACE] [TEMPORARY] {TABLE | SEQUENCE} [IF NOT EXISTS]."""
    place, temporary = start + 1, False
    if starts_with(tokens[place:], ("OR", "REPLACE")):
        place += 2
    if starts_with(tokens[place:], ("TEMPORARY",)):
        place, temporary = place + 1, True
    sequence = starts_with(tokens[place:], ("SEQUENCE",))
    if not sequence and not starts_with(tokens[place:], ("TABLE",)):
        return _Creation(len(tokens))
    place += 1
    if starts_with(tokens[place:], ("IF", "NOT", "EXISTS")):
        place += 3
    return _Creation(place, temporary, sequence)


def _table_name(tokens: Sequence[Token], place: int) -> tuple[str | None, str, int] | None:
    """Return the schema, the name and the index after a table name, or None if no name starts at `place`."""
    names: list[str] = []
    if place < len(tokens) and tokens[place].word == ".":
        place += 1  # in ODBC syntax, a leading dot means the default schema
    while place < len(tokens) and tokens[place].kind in (TokenKind.WORD, TokenKind.QUOTED, TokenKind.NUMBER):
        names.append(tokens[place].value)
        place += 1
        if len(names) == 2 or place >= len(tokens) or tokens[place].word != ".":
            break
        place += 1
    match names:
        case [name]:
            return None, name, place
        case [schema, name]:
            return schema, name, place
    return None


def _has_query(tokens: Sequence[Token]) -> bool:
    for number, token in enumerate(tokens):
        if token.kind is TokenKind.SYMBOL and token.word == ";":
            return False
        if token.kind is TokenKind.WORD and (
            token.word == "SELECT"
            or (token.word == "VALUES" and number + 1 < len(tokens) and tokens[number + 1].word == "(")
        ):
            return True
    return False
