"""This module reads the statements in the source's binary log, and says what becomes of each (pure)."""

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from wolfscale.importing.copy.catalog import Kind, Name
from wolfscale.importing.records import NO_CHOICES, Choices
from wolfscale.mysql.binlog.query import Query
from wolfscale.mysql.binlog.status_variables import Variable
from wolfscale.mysql.binlog.two_phase_alter import Phase
from wolfscale.mysql.changed_tables import (
    TableName,
)
from wolfscale.mysql.lexer import Token, TokenKind
from wolfscale.mysql.names import lower_case

_IGNORED_VERBS = frozenset(
    {"ANALYZE", "FLUSH", "GRANT", "INSTALL", "OPTIMIZE", "REPAIR", "REVOKE", "SET", "UNINSTALL", "XA"}
)
_IGNORED_KINDS = frozenset({"EVENT", "INSTANCE", "ROLE", "SERVER", "TABLESPACE", "TEMPORARY", "USER"})
"""Accounts and events are copied again at the finish; the others are no part of a database."""
_TABLE = frozenset({"TABLE", "TABLES"})
_DATABASE = frozenset({"DATABASE", "SCHEMA"})
_KINDS = _IGNORED_KINDS | _DATABASE | {
    *("FUNCTION", "INDEX", "PACKAGE", "PROCEDURE", "SEQUENCE", "TABLE", "TABLES", "TRIGGER", "VIEW")
}  # fmt: skip
_IF_EXISTS = frozenset({"IF", "NOT", "EXISTS"})
_NAMES = frozenset({TokenKind.WORD, TokenKind.QUOTED})
_OTHER_ENGINE = re.compile(
    r" ENGINE (?:= )?(?:ARCHIVE|ARIA|BLACKHOLE|CSV|HEAP|MEMORY|MERGE|MRG_MYISAM|MYISAM|ROCKSDB) "
)
_VERSIONING = re.compile(" (?:ADD|WITH) SYSTEM VERSIONING ")


@dataclass(frozen=True, slots=True)
class Scope:
    """A scope tells whether a name is that of an imported database; `folds` is lower_case_table_names."""

    databases: Collection[str]
    folds: bool = False
    choices: Choices = NO_CHOICES

    def __contains__(self, name: str) -> bool:
        return lower_case(name) in map(lower_case, self.databases) if self.folds else name in self.databases

    def table(self, tokens: Sequence[Token], database: str) -> TableName:
        """Return the table whose name some tokens begin with, as the source stores that name."""
        schema = _schema(tokens[:2])
        name = "".join(token.value for token in tokens[:1])
        if schema:
            # The lexer takes the start of a name such as .2024_old for a number.
            is_joined = (
                len(tokens) > 2 and tokens[2].kind is TokenKind.WORD and tokens[2].start == tokens[1].end
            )
            name = "".join(
                token.value for token in tokens[1 : 3 if tokens[1].value == "." or is_joined else 2]
            )[1:]
        parts = schema or database, name
        return TableName(*(map(lower_case, parts) if self.folds else parts))


class Verdict(Enum):
    """An import does one of these things with a statement."""

    IGNORE = auto()
    RUN = auto()
    RUN_WITHOUT_DATABASE = auto()
    """The statement runs without a default database, since its own is absent or may be."""


def classify(query: Query, scope: Scope) -> Verdict | str:
    """Return what to do with a statement that controls no transaction, or why the import must stop."""
    tokens = query.tokens
    words = [token.word for token in tokens]
    if not words or words[0] in _IGNORED_VERBS or query.number(Variable.PHASE, 0, 1) & ~Phase.COMMIT:
        return Verdict.IGNORE
    is_ddl = words[0] in {"ALTER", "CREATE", "DROP", "RENAME", "TRUNCATE"}
    kind, place = _kind(words) if is_ddl else ("", 0)
    # Some servers log this DELETE for a MEMORY table that their restart has emptied; others a TRUNCATE.
    is_emptied = words[:2] == ["DELETE", "FROM"] and words[3:-1] == ["."]
    if kind in _IGNORED_KINDS or (is_emptied and scope.table(tokens[2:], "") in scope.choices.unfollowed):
        return Verdict.IGNORE
    if not kind:
        mentioned = [query.database, *(token.value for token in tokens if token.kind in _NAMES)]
        if not any(name in scope for name in mentioned):
            return Verdict.IGNORE
        if is_ddl:
            return "the source has run DDL of an unknown kind"
        return "a session on the source logs statements instead of rows: it began under another binlog_format"
    places = [] if kind in _DATABASE else list(_places(words, kind, place))
    inside = [
        (_schema(tokens[each : each + 2]) or query.database) in scope for each in places or [len(words)]
    ]
    # A table may be modelled on an imported one without being imported itself.
    if not any(inside[:1] if words[0] == "CREATE" else inside):
        return Verdict.IGNORE
    if not all(inside):
        return "the source has run DDL on objects both inside and outside the imported databases"
    if query.errno or query.variables is None:
        return "the source has logged DDL with an error, or with an unknown setting"
    if kind in _TABLE and words[0] != "DROP" and (reason := _obstacle(query, scope)):
        return reason
    return Verdict.RUN if kind not in _DATABASE and query.database in scope else Verdict.RUN_WITHOUT_DATABASE


def _obstacle(query: Query, scope: Scope) -> str:
    """Return why the rows could not be followed after DDL on some tables, or "" if they can."""
    tokens, (tables, parents) = query.tokens, named_tables(query, scope)
    words = [token.word for token in tokens]
    is_followed, *others = (table not in scope.choices.unfollowed for table in tables)
    has_other_engine = _OTHER_ENGINE.search(f" {' '.join(token.value.upper() for token in tokens)} ")
    if (is_followed and has_other_engine) or _VERSIONING.search(" ".join([*words, ""])):
        return "the source has created a table that is not InnoDB, or has system versioning"
    # CREATE ... LIKE moves no rows, but it takes over the engine.
    if (not is_followed) in others and (is_followed or words[0] != "CREATE"):
        return "the source has run DDL on both a followed table and one of --without-rows or --at-finish"
    if not all(scope.choices.may_refer(tables[0], parent) for parent in parents):
        return "the source has created a foreign key with a table of --without-rows or --at-finish"
    return ""


def named_tables(query: Query, scope: Scope) -> tuple[list[TableName], list[TableName]]:
    """Return the tables that DDL changes or takes as a model, and the parents of its foreign keys."""
    tokens = query.tokens
    words = [token.word for token in tokens]
    kind, first = _kind(words)
    if kind not in _TABLE:
        return [], []
    tables = [scope.table(tokens[each : each + 3], query.database) for each in _places(words, kind, first)]
    keys = (place + 1 for place, word in enumerate(words) if word == "REFERENCES")
    return tables, [scope.table(tokens[each : each + 3], tables[0].schema) for each in keys]


def is_about_trigger(query: Query) -> bool:
    """Return whether DDL creates or drops a trigger."""
    return _kind([token.word for token in query.tokens])[0] == "TRIGGER"


def created_routine(query: Query) -> Name | None:
    """Return the name of the routine that a statement creates, or None if it creates none."""
    tokens = query.tokens
    words = [token.word for token in tokens]
    kind, place = _kind(words) if words[:1] == ["CREATE"] else ("", 0)
    if kind not in {"FUNCTION", "PACKAGE", "PROCEDURE"}:
        return None
    name = tokens[_after(words, place, _IF_EXISTS) :][:3]
    schema = _schema(name[:2])
    return Name(
        kind=Kind.PACKAGE_BODY if words[place - 1] == "BODY" else Kind(kind),
        database=schema or query.database,
        name=name[-1 if schema else 0].value,
    )


def _kind(words: Sequence[str]) -> tuple[str, int]:
    """Return the kind of object that DDL is about, and the place of its first name."""
    if words[0] == "TRUNCATE" and words[1:2] != ["TABLE"]:
        return "TABLE", 1
    for place, word in enumerate(words):
        if word in _KINDS and words[place - 1] not in {"=", "@"}:
            return word, _after(words, place + 1, {"BODY"} if word == "PACKAGE" else _IF_EXISTS)
    return "", 0


def _places(words: Sequence[str], kind: str, first: int) -> Iterator[int]:
    """Yield the places of the names that DDL changes, or takes a definition from."""
    rest = range(first + 1, len(words))
    if kind == "INDEX":
        yield from [place + 1 for place in rest if words[place] == "ON"][:1]
        return
    yield _after(words, first, _IF_EXISTS)
    if words[0] in {"DROP", "RENAME"}:
        yield from (place + 1 for place in rest if words[place] in {",", "TO"})
    elif (words[0], kind) == ("CREATE", "TABLE"):
        yield from (place + 1 for place in rest[:4] if words[place] == "LIKE")
    elif kind == "TABLE":
        for place in rest:
            if words[place] == "TABLE":
                yield place + 1
            elif (
                words[place] == "RENAME" and _after(words, place + 1, {"COLUMN", "INDEX", "KEY"}) == place + 1
            ):
                yield _after(words, place + 1, {"TO", "AS", "="})


def _after(words: Sequence[str], place: int, skipped: Collection[str]) -> int:
    return next((each for each in range(place, len(words)) if words[each] not in skipped), len(words))


def _schema(name: Sequence[Token]) -> str:
    """Return the schema of a qualified name from its first two tokens; the second may be like .2024."""
    is_qualified = (
        len(name) == 2 and name[1].kind not in _NAMES | {TokenKind.STRING} and name[1].value[0] == "."
    )
    return name[0].value if is_qualified else ""
