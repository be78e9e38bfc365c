"""These rules split an ALTER TABLE, and rewrite it to take new columns from helper columns (pure).

`ADD u UUID DEFAULT UUID()` becomes `CHANGE helper u UUID DEFAULT UUID()`. That gives the same definition and
evaluates no default. `proxy.execution.leader_rows` has filled the helper column before.
"""

import itertools
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from wolfscale.errors import WolfScaleError
from wolfscale.mysql.cursor import NAME_KINDS, Cursor
from wolfscale.mysql.ddl.table_changes import depends_on_order, differs_between_servers, numbered_column
from wolfscale.mysql.ddl.table_definitions import altered_table, qualified
from wolfscale.mysql.lexer import Token, sql_of, words_of
from wolfscale.mysql.names import as_utf8, folded, lower_case, upper_case

HELPER_PREFIX = "wolfscale_helper_"
"""The name of each helper column begins with this prefix."""
ROW_NUMBER = f"{HELPER_PREFIX}number"
"""This helper column numbers the rows of a table without a key, and every server then sorts by it."""
HELPER_COMMENT = "WolfScale: part of an unfinished ALTER TABLE"
"""Each helper column has this comment."""
IS_HELPER = f"COLUMN_COMMENT='{HELPER_COMMENT}' AND INSTR(COLUMN_NAME,'{HELPER_PREFIX}')=1"
"""This condition finds the helper columns in information_schema.COLUMNS."""

_ATTRIBUTES = frozenset(
    {
        *("AS", "AUTO_INCREMENT", "CHECK", "COLLATE", "COMMENT", "CONSTRAINT", "DEFAULT", "GENERATED"),
        *("INVISIBLE", "KEY", "NOT", "NULL", "ON", "PRIMARY", "REFERENCES", "SERIAL", "UNIQUE", "WITH"),
        *("WITHOUT", "AFTER", "FIRST", "PARTITION", "REMOVE"),
    }
)
"""In a column definition, each of these words ends the data type or the attribute before it."""
_NOT_COLUMNS = (
    *(("CHECK",), ("CONSTRAINT",), ("FOREIGN",), ("FULLTEXT",), ("INDEX",), ("KEY",), ("PARTITION",)),
    *(("PRIMARY",), ("SPATIAL",), ("UNIQUE",), ("PERIOD", "FOR"), ("PERIOD", "IF"), ("SYSTEM", "VERSIONING")),
    *(("VECTOR", "INDEX"), ("VECTOR", "KEY"), ("VECTOR", "(")),
)
_NAME_KEYS = (lower_case, upper_case, folded)
"""The series of MariaDB compare the names of columns by one of these."""
_CHANGES = ("CHANGE", "MODIFY", "DROP", "RENAME")
_MAY_CHANGE_TABLES = frozenset({"ALTER", "CREATE", "DROP", "RENAME", "USE", "CALL", "EXECUTE"})


class NotExact(WolfScaleError):
    """Helper columns cannot give every server the result of one MariaDB; the message is the reason."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Alteration:
    """This record holds the parts of one ALTER TABLE.

    Attributes:
        schema: the table's schema, or None for the default schema.
        name: the table's name.
        head: the statement's SQL before its first clause.
        wait: the statement's WAIT or NOWAIT, or "".
        clauses: the tokens after `head`.
        ordered: whether the result depends on the order of the rows.
        numbered: the existing column that becomes AUTO_INCREMENT, if nothing else depends on that order.
        text: the SQL to which the offsets of the tokens refer.
        prepared_in: the default schema in which dynamic SQL runs, or None for other SQL.
    """

    schema: str | None
    name: str
    head: str
    wait: str
    clauses: Sequence[Token]
    ordered: bool
    numbered: str | None
    text: str
    prepared_in: bytes | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Helper:
    """A helper column has a name, a data type, and an expression with which the leader fills it."""

    name: str
    data_type: str
    value: str


@dataclass(frozen=True, slots=True, kw_only=True)
class _Clause:
    """In a clause, `body` follows the verb, COLUMN and IF [NOT] EXISTS, which together are `prefix`."""

    verb: str
    prefix: Sequence[Token]
    body: Sequence[Token]

    @property
    def is_about_column(self) -> bool:
        is_other = any(itertools.starmap(Cursor(self.body).sees, _NOT_COLUMNS))
        return self.verb in ("ADD", *_CHANGES) and bool(self.body) and not is_other

    @property
    def names(self) -> list[str]:
        """Return the column's name, and then its new name if it gets one."""
        new = {"CHANGE": self.body[1:2], "RENAME": self.body[2:3]}.get(self.verb, ())
        return [token.value for token in (self.body[0], *new)]


def parse_alteration(text: str, tokens: Sequence[Token]) -> Alteration | None:
    """Split the tokens of one statement, or return None if it is no ALTER TABLE."""
    if (table := altered_table(tokens)) is None:
        return None
    schema, name, place = table
    end = place + {"WAIT": 2, "NOWAIT": 1}.get(Cursor(tokens, place).word(), 0)
    ordered = depends_on_order(tokens)
    return Alteration(
        schema=schema,
        name=name,
        head=sql_of(text, tokens[:end]),
        wait=sql_of(text, tokens[place:end]),
        clauses=tokens[end:],
        ordered=ordered,
        numbered=numbered_column(tokens) if ordered else None,
        text=text,
    )


def nested_alteration(text: str, tokens: Sequence[Token]) -> Alteration | None:
    """Return the ALTER TABLE inside other SQL, or None unless it alone can change a table's keys."""
    words = [*(token.word for token in tokens), ";"]
    start = words.index("ALTER") if "ALTER" in words else 0
    end = words.index(";", start)
    others = {*words[:start], *words[end:]}
    if others & _MAY_CHANGE_TABLES or "MAX_SORT_LENGTH" in others:
        return None
    return parse_alteration(text, tokens[start:end])


def with_order(alteration: Alteration, columns: Sequence[str]) -> str:
    """Return the SQL with these columns at the end of the ORDER BY clause of its ALTER TABLE."""
    text, tokens = alteration.text, alteration.clauses
    pairs = list(itertools.pairwise(token.word for token in tokens))
    ends = (pairs.index(pair) for pair in (("PARTITION", "BY"), ("REMOVE", "PARTITIONING")) if pair in pairs)
    if not (count := min(ends, default=len(tokens))):
        return text  # without a clause, no row is numbered or dropped
    place = tokens[count - 1].end
    clause = "" if ("ORDER", "BY") in pairs else "ORDER BY "
    return f"{text[:place]}, {clause}{','.join(qualified(None, name) for name in columns)}{text[place:]}"


def order_of(alteration: Alteration) -> list[str]:
    """Return the columns in the ORDER BY clause of an ALTER TABLE."""
    pairs = list(itertools.pairwise(token.word for token in alteration.clauses))
    if ("ORDER", "BY") not in pairs:
        return []
    return [
        item[0].value for item in Cursor(alteration.clauses, pairs.index(("ORDER", "BY")) + 2).items() if item
    ]


def drops_column(alteration: Alteration) -> bool:
    """Return whether an ALTER TABLE drops a column, and names no helper column itself."""
    names_helper = any(token.name.lower().startswith(HELPER_PREFIX) for token in alteration.clauses)
    return not names_helper and any(
        Cursor(item).sees("DROP") and next(_clauses(item)).is_about_column
        for item in Cursor(alteration.clauses).items()
    )


def without_columns(alteration: Alteration, columns: Sequence[str]) -> str:
    """Return the SQL with clauses in its ALTER TABLE that drop these columns."""
    text, place = alteration.text, alteration.clauses[0].start
    clauses = "".join(f"DROP IF EXISTS {qualified(None, name)}, " for name in columns)
    return text[:place] + clauses + text[place:]


def with_helpers(alteration: Alteration, columns: Collection[str]) -> tuple[str, list[Helper]]:
    """Return an ALTER TABLE that evaluates no nondeterministic default, and the helper columns that it needs.

    Args:
        alteration: the client's statement.
        columns: the names of the table's columns.

    Raises:
        NotExact: the rewritten statement would have another result.
    """
    text, clauses = alteration.text, list(_clauses(alteration.clauses))
    about_columns = [clause for clause in clauses if clause.is_about_column]
    named = Counter(_folded(name) for clause in about_columns for name in clause.names)
    existing = [{key(as_utf8(each)) for each in columns} for key in _NAME_KEYS]
    helpers: list[Helper] = []
    parts: list[str] = []
    # ADD puts a column after those that earlier clauses have appended, while CHANGE leaves it in its place.
    last: str | None = None
    for clause in clauses:
        parts.append(f"{sql_of(text, clause.prefix)} {sql_of(text, clause.body)}")
        if not clause.is_about_column:
            continue
        adds, name = clause.verb == "ADD", clause.names[-1]
        attributes = _attributes(clause.body[len(clause.names) :])
        if "EXISTS" in words_of(clause.prefix):
            if named[_folded(name)] > clause.names.count(name):
                raise NotExact("a column with IF [NOT] EXISTS is named twice; split the statement")
            if adds == _exists(clause.names[0], existing):
                continue
        appends = adds and not attributes.keys() & {"FIRST", "AFTER"}
        if adds and differs_between_servers(clause.body) and "DEFAULT" in words_of(clause.body):
            helpers.append(_helper(f"{HELPER_PREFIX}{len(helpers) + 1}", text, attributes, named))
            place = f" AFTER {qualified(None, last)}" if appends and last is not None else ""
            parts[-1] = f"CHANGE {helpers[-1].name} {sql_of(text, clause.body)}{place}"
        after = [_folded(token.value) for token in attributes.get("AFTER", ())[1:]]
        if appends or (last is not None and after == [_folded(last)]):
            last = name
    return f"{alteration.head} {', '.join(parts)}", helpers


def _helper(name: str, text: str, attributes: dict[str, Sequence[Token]], named: Collection[str]) -> Helper:
    value = attributes.get("DEFAULT", [])[1:]
    others = [token for word, tokens in attributes.items() if word != "DEFAULT" for token in tokens]
    if not value or differs_between_servers(others):
        raise NotExact("more than the DEFAULT of a new column depends on the server")
    if attributes.keys() & {"REFERENCES", "PARTITION", "REMOVE"}:
        raise NotExact("REFERENCES or partitioning follows the DEFAULT; split the statement")
    for number, token in enumerate(value):
        is_function = Cursor(value, number + 1).sees("(")
        if token.kind in NAME_KINDS and not is_function and _folded(token.value) in named:
            raise NotExact("the DEFAULT reads a column that the statement changes; split the statement")
    data_type = sql_of(text, [*attributes[""], *attributes.get("COLLATE", ())])
    return Helper(name=name, data_type=data_type, value=sql_of(text, value))


def _clauses(tokens: Sequence[Token]) -> Iterator[_Clause]:
    """Yield the clauses of an ALTER TABLE, with one for each item of ADD (...)."""
    for item in Cursor(tokens).items():
        verb, cursor = item[0].word if item else "", Cursor(item, 1)
        if verb not in ("ADD", *_CHANGES):
            yield _Clause(verb=verb, prefix=(), body=item)
            continue
        for words in (("COLUMN",), ("IF", "NOT", "EXISTS"), ("IF", "EXISTS")):
            cursor.accept(*words)
        prefix = item[: cursor.at]
        if verb != "ADD" or not cursor.accept("("):
            yield _Clause(verb=verb, prefix=prefix, body=cursor.rest())
            continue
        if words_of(item) & {"PARTITION", "PARTITIONING"}:
            raise NotExact("partitioning follows a list of columns; split the statement")
        for body in Cursor(item[:-1], cursor.at).items():
            clause = _Clause(verb=verb, prefix=prefix, body=body)
            yield clause if clause.is_about_column else _Clause(verb=verb, prefix=item[:1], body=body)


def _attributes(definition: Sequence[Token]) -> dict[str, Sequence[Token]]:
    """Group the tokens of a column definition by the first word of each attribute, and "" for the type."""
    cursor, starts, cases = Cursor(definition, 1), [0], 0
    for token in cursor.outside():
        before = definition[cursor.at - 1].word
        if before not in ("@", "@@", ".") and not (before == "AFTER" and starts[-1] == cursor.at - 1):
            cases = max(0, cases + (token.word == "CASE") - (token.word == "END"))
            if not cases and token.word in _ATTRIBUTES:
                starts.append(cursor.at)
    spans = itertools.pairwise([*starts, len(definition)])
    return {definition[start].word if start else "": definition[start:end] for start, end in spans}


def _folded(name: str) -> str:
    """Return a column name in lower case; each of its characters is one byte of the client's SQL."""
    return folded(as_utf8(name))


def _exists(name: str, columns: Sequence[set[str]]) -> bool:
    """Return whether a table has a column, unless that depends on the series of MariaDB."""
    found = {key(as_utf8(name)) in names for key, names in zip(_NAME_KEYS, columns, strict=True)}
    if len(found) > 1:
        raise NotExact("a name after IF [NOT] EXISTS is nearly that of a column; leave out the condition")
    return found.pop()
