"""This module decides which writes in another time zone give a replica other rows or indexes (pure).

MARIADB.md, 40.3, has what a replica computes again.
"""

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from wolfscale.mysql.catalog import IndexPart, TableColumn
from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.generated_columns import MARKED, depending_on_zone, marked, names_in, quoted_name
from wolfscale.mysql.lexer import LexerMode, Token, tokenize
from wolfscale.mysql.literals import identifier
from wolfscale.mysql.names import folded
from wolfscale.mysql.writes import Verb

_KEYS = frozenset({"KEY", "INDEX", "UNIQUE", "PRIMARY", "CONSTRAINT", "FOREIGN", "FULLTEXT"})


@dataclass(frozen=True, slots=True, kw_only=True)
class ZonedTable:
    """This record says how a table's generated columns depend on the time zone.

    Attributes:
        has_stored: a stored column depends on it.
        indexed: the columns, in lower case, whose change moves an index entry of such a virtual column.
        has_hash: the table has a UNIQUE key USING HASH.
        has_key: replicas find its rows by a primary key.
    """

    has_stored: bool
    indexed: frozenset[str]
    has_hash: bool
    has_key: bool

    def diverges(self, verb: Verb, columns: Collection[str] | None, *, computes_all: bool) -> bool:
        """Return whether a replica in another zone applies a logged write with another result.

        Args:
            verb: what happens to the rows.
            columns: the columns that an update changes; None if they are not known.
            computes_all: the replica's version computes all generated columns again.
        """
        if not (computes_all or self.has_hash):
            return bool(self.indexed) and verb is not Verb.INSERT
        if self.has_stored and (verb is not Verb.DELETE or not self.has_key):
            return True
        return self.moves_entries(verb, columns if self.has_key else None)

    def moves_entries(self, verb: Verb, columns: Collection[str] | None) -> bool:
        """Return whether a write changes an index on a virtual column that depends on the zone."""
        return bool(self.indexed if verb is not Verb.UPDATE or columns is None else self.indexed & {*columns})


def zoned_table(columns: Sequence[TableColumn], parts: Sequence[IndexPart], *, is_shift: bool) -> ZonedTable:
    """Examine a table; `is_shift` says that the two zones are always equally far apart."""
    times = {quoted_name(each) for each in columns if each.type == "timestamp" and not each.expression}
    names = {quoted_name(each): each.name for each in columns}
    reduced = [_reduced(each, times, is_shift=is_shift) if each.expression else each for each in columns]
    zoned = depending_on_zone(reduced)
    virtual = {each.name for each in zoned if "VIRTUAL" in each.extra}
    keys = {part.key for part in parts if part.column in virtual}
    indexed = {part.column for part in parts if part.key in keys}
    primary = {each.name for each in columns if each.is_primary}
    # An expression can name only the generated columns before it.
    for column in reversed(columns):
        if column.name in indexed:
            indexed |= {names[name] for name in names_in(column.expression) if name in names}
    return ZonedTable(
        has_stored=len(zoned) > len(virtual),
        indexed=frozenset(folded(name) for name in indexed | primary if indexed),
        has_hash=any(part.type == "HASH" for part in parts),
        has_key=bool(primary),
    )


def _reduced(column: TableColumn, timestamps: Collection[str], *, is_shift: bool) -> TableColumn:
    """Return a column without the parts of its expression that are known to be equal in both zones."""
    time = rf"(?:{MARKED}|(?:coalesce|ifnull)\({MARKED}(?:,{MARKED})*\))"
    text = marked(column.expression, timestamps).replace("convert_tz(", "(")
    if column.type == "timestamp" and re.fullmatch(time, text):
        return column._replace(expression="")
    free = [
        rf"(^|[(,]|\b(when|and|or) ){time} (is (not )?null|[<=>]+ {time}(?! [-+*/]))",
        rf"unix_timestamp\({time}\)",
    ]
    if is_shift:
        free.append(rf"(timediff\(|timestampdiff\((\w*second|minute|hour|day|week),){time},{time}\)")
        if column.type == "timestamp" and re.fullmatch(
            rf"{time} [-+] interval \S+ (second|minute|hour|day|week)", text
        ):
            return column._replace(expression="")
    return column._replace(expression=re.sub("|".join(free), "0", text).replace("T", ""))


def declared(
    definition: str, old_columns: Sequence[TableColumn] = (), old_parts: Sequence[IndexPart] = ()
) -> tuple[list[TableColumn], list[IndexPart]]:
    """Return what `zoned_table` needs of a table after DDL, from `Write.definition` and what it has now."""
    items = [item for item in Cursor(tokenize(definition, LexerMode()).tokens).items() if len(item) > 1]
    new = {folded(item[0].name): item[1].word.lower() for item in items if item[0].word not in _KEYS}
    types = {folded(each.name): each.type for each in old_columns} | new
    columns = [each._replace(name=name) for each in old_columns if (name := folded(each.name)) not in new]
    parts = [each._replace(column=folded(each.column)) for each in old_parts]
    for number, item in enumerate(items):
        words, name = [token.word for token in item], folded(item[0].name)
        if words[0] not in _KEYS:
            extra = "STORED" if {"STORED", "PERSISTENT"} & {*words} else "VIRTUAL"
            text = _printed(item[words.index("AS") + 1 :], types) if "AS" in words else ""
            columns.append(TableColumn(name, types[name], "", "", extra, text, 0, 0, False, True, True))
        is_unique, is_hash = "UNIQUE" in words, "HASH" in words
        for token in item if words[0] in _KEYS else item[:is_unique]:
            is_long = is_hash or types.get(folded(token.name), "").endswith(("text", "blob"))
            kind = "HASH" if is_long and is_unique else "BTREE"
            parts.append(IndexPart(str(number), folded(token.name), kind, 0, False, True, False, False))
    return columns, parts


def _printed(tokens: Sequence[Token], columns: Collection[str]) -> str:
    """Return an expression nearly as information_schema shows it."""
    text = " ".join(identifier(each.name) if folded(each.name) in columns else each.word for each in tokens)
    return re.sub(r" ?([(),]) ?", r"\1", text)
