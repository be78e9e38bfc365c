"""This module takes out of a table's definition all that could reach another table or its files (pure)."""

from collections.abc import Sequence
from dataclasses import dataclass

from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import LexerMode, Token, tokenize

_SEQUENCE_FUNCTIONS = frozenset({"NEXTVAL", "LASTVAL", "SETVAL"})
_OF_ARIA = frozenset({"TRANSACTIONAL", "PAGE_CHECKSUM"})
_FORMATS = frozenset({"ROW_FORMAT", "KEY_BLOCK_SIZE"})
"""InnoDB would take another engine's values for its own, with which it may cut keys or refuse rows."""
_ADDED_KEY = "`wolfscale_auto_increment`"


@dataclass(frozen=True, slots=True, kw_only=True)
class Detached:
    """A detached definition makes an InnoDB table that stands alone.

    Attributes:
        body: what follows the name in CREATE TABLE.
        removed: the clause of ALTER TABLE that puts each removed part back, or "", by the part's description.
    """

    body: str
    removed: dict[str, str]


def detached(statement: str, *, has_history: bool = False) -> Detached:
    """Detach what SHOW CREATE TABLE has returned in the empty `sql_mode`, with quoted names."""
    tokens = tokenize(statement, LexerMode()).tokens[3:]
    cursor = Cursor(tokens)
    listed = Cursor(cursor.group() or ())
    end = cursor.at - 1
    removed: dict[str, str] = {}
    edits: list[tuple[int, int, str]] = []
    # These clauses hold only in the original engine, so they share its ALTER TABLE.
    engine, of_engine = "", dict[str, str]()

    def text(part: Sequence[Token]) -> str:
        return statement[part[0].start : part[-1].end]

    # Each item has the comma or the parenthesis before it.
    items = [(tokens[listed.at - len(item)], item) for item in listed.items()]
    for comma, item in items:
        words = [token.word for token in item]
        if words[:3] == ["CONSTRAINT", "", "FOREIGN"]:
            removed[f"the foreign key {text(item[1:2])}"] = f"ADD {text(item)}"
            edits.append((comma.start, item[-1].end, ""))
        elif "DEFAULT" in words and not _SEQUENCE_FUNCTIONS.isdisjoint(words):
            first, column = words.index("DEFAULT"), text(item[:1])
            default = item[first : first + len(Cursor(item, first).until(")")) + 1]
            removed[f"the default of {column}"] = f"ALTER COLUMN {column} SET {text(default)}"
            edits.append((default[0].start, default[-1].end, ""))
        elif "AUTO_INCREMENT" in words and not any(_is_key_on(each, item[0]) for _, each in items):
            # MyISAM and Aria allow the column in second place, and InnoDB does not.
            edits.append((tokens[end].start, tokens[end].start, f", KEY {_ADDED_KEY} ({text(item[:1])})"))
            # Only InnoDB counts for the whole table here.
            of_engine = {"KEY": f"DROP KEY IF EXISTS {_ADDED_KEY}", "AUTO_INCREMENT": "AUTO_INCREMENT=1"}
    # Each partition repeats these options.
    for at in range(end + 1, len(tokens) - 2):
        before, option, _, value = tokens[at - 1 : at + 3]
        if option.word == "ENGINE" and value.word != "INNODB":
            engine = value.value
            edits.append((value.start, value.end, "InnoDB"))
        elif option.word == "DIRECTORY":
            removed[f"the {before.word} DIRECTORY"] = ""
            edits.append((before.start, value.end, ""))
        elif option.word == "AUTO_INCREMENT" and option.word in of_engine:
            of_engine[option.word] = text([option, value])
        elif engine and option.word in _OF_ARIA | _FORMATS:
            of_engine[option.word] = text([option, value])
            edits.append((option.start, value.end, ""))
    if engine:
        # MariaDB moves no system-versioned table out of InnoDB (error 4120).
        clause = "" if has_history else ", ".join([f"ENGINE={engine}", *of_engine.values()])
        removed[f"the engine {engine}"] = clause
    pieces, done = list[str](), tokens[0].start
    for start, stop, instead in sorted(edits):
        pieces += statement[done:start], instead
        done = stop
    return Detached(body="".join(pieces) + statement[done:], removed=removed)


def _is_key_on(item: Sequence[Token], column: Token) -> bool:
    words = [token.word for token in item]
    return "KEY" in words[:2] and item[words.index("(") + 1].value == column.value
