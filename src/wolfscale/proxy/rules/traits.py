"""This module collects a statement's traits and the effects of its expressions, whatever its route is.

A word that matters here after the first word of DML must be in `sql.runs.MEANING`, or long SQL loses it.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import pairwise

from wolfscale.mysql.cursor import Cursor
from wolfscale.mysql.lexer import Token
from wolfscale.proxy.rules.statement import WRITE_WORDS, Effect, Statement, Trait
from wolfscale.proxy.sql.runs import LOCK_FUNCTIONS
from wolfscale.proxy.sql.scanner import MAX_QUERY_TOKENS, QUERY_WORDS
from wolfscale.proxy.sql.set_statement import CHARACTERISTICS
from wolfscale.proxy.sql.splitting import is_compound
from wolfscale.proxy.sql.table_references import SET_OPERATORS, keywords, table_references
from wolfscale.proxy.sql.variable_names import variable_names

USER_LOCK_FUNCTIONS = frozenset(name.upper() for name in LOCK_FUNCTIONS)
_AGGREGATE_FUNCTIONS = frozenset(
    {
        *("AVG", "BIT_AND", "BIT_OR", "BIT_XOR", "COUNT", "GROUP_CONCAT", "JSON_ARRAYAGG", "JSON_OBJECTAGG"),
        *("MAX", "MIN", "STD", "STDDEV", "STDDEV_POP", "STDDEV_SAMP", "SUM", "VARIANCE", "VAR_POP"),
        *("VAR_SAMP", "ST_COLLECT"),
    }
)
_MAY_ASSIGN = frozenset({"LOAD", "CALL", "GET", "EXECUTE", "DO"})
"""A statement that starts with one of these words may assign any user variable that it names."""
_LAST_VALUE = (Trait.READS_LAST_VALUE, Trait.USES_TABLES)
_WORDS = {
    "INFILE": Trait.USES_FILE,
    "OUTFILE": Trait.USES_FILE,
    "DUMPFILE": Trait.USES_FILE,
    "TABLE": Trait.USES_TABLES,
}
_PAIRS = {
    ("DUPLICATE", "KEY"): (Trait.ON_DUPLICATE_KEY,),
    ("NEXT", "VALUE"): (Trait.USES_TABLES,),
    ("PREVIOUS", "VALUE"): _LAST_VALUE,
}
_CALLS = {
    "LASTVAL": _LAST_VALUE,
    "NEXTVAL": (Trait.USES_TABLES,),
    "SETVAL": (Trait.USES_TABLES,),
    "LOAD_FILE": (Trait.USES_FILE,),
}
_PADDING = [""] * 4
_START = ["START", "TRANSACTION"]


def with_traits(statement: Statement, tokens: Sequence[Token]) -> Statement:
    """Return the classification of one statement with its traits, named locks and user variables added."""
    words, names = keywords(tokens) + _PADDING, [token.name for token in tokens] + _PADDING
    first, is_block = words[0], is_compound(tokens)
    # The scanner drops the end of such a query, with its FROM and INTO.
    is_cut = first in QUERY_WORDS and len(tokens) > MAX_QUERY_TOKENS
    traits, effects = {*statement.traits, *_of_verb(words, 0)}, statement.effects
    if is_cut or any(table_references(words)):
        traits.add(Trait.USES_TABLES)
    assigns = is_cut or first in _MAY_ASSIGN
    has_variables = in_into = in_set = False
    depth = 0
    for number in range(len(tokens)):
        before, word, after, name = words[number - 1], words[number], words[number + 1], names[number]
        depth += (word == "(") - (word == ")")
        # The FOR of SET STATEMENT may precede an UPDATE statement.
        if word == "FOR" and after == "UPDATE" and (depth or not in_set):
            traits.add(Trait.FOR_UPDATE)
        if not depth and word in ("SET", "SELECT", "FOR", "BY", ";"):
            in_set = word == "SET" and (first == "SET" or is_block)
        starts_item = in_set and not depth and before in ("SET", ",")
        if is_block and before not in ("FOR", "KEY"):
            traits.update(_of_verb(words, number))
        if word == "@":
            has_variables = True
            in_into = before == "INTO" or (in_into and before == "," and words[number - 3] == "@")
            assigns |= in_into and first not in WRITE_WORDS
            if not (in_into or starts_item or words[number + 2] == ":="):
                traits.add(Trait.READS_USER_VARIABLES)
        elif word == ":=":
            assigns = True
        elif word == "@@":
            variable = names[number + 3] if words[number + 2] == "." else names[number + 1]
            if starts_item and names[number + 1] in CHARACTERISTICS:
                traits.add(Trait.SETS_CHARACTERISTICS)
            elif not starts_item and variable in ("LAST_INSERT_ID", "IDENTITY"):
                traits.add(Trait.READS_INSERT_ID)
        elif word == "IGNORE" and after not in ("INDEX", "KEY"):
            traits.add(Trait.IGNORE)
        elif word in _WORDS:
            traits.add(_WORDS[word])
        elif name == "CURRVAL":
            traits.update(_LAST_VALUE)
        elif name == "NEXTVAL" and before == ".":
            traits.add(Trait.USES_TABLES)
        elif after != "(" or before in ("@", "@@"):
            if (word, after) in _PAIRS:
                traits.update(_PAIRS[word, after])
        elif name in USER_LOCK_FUNCTIONS:
            effects |= Effect.USER_LOCKS
        elif name == "LAST_INSERT_ID":
            traits.add(Trait.READS_INSERT_ID if words[number + 2] == ")" else Trait.SETS_INSERT_ID)
        else:
            traits.update(_CALLS.get(name, ()))
    if has_variables and assigns:
        effects |= Effect.USER_VARIABLES
    # The variables that an executed statement names are not visible here.
    shows_names = has_variables and effects & Effect.USER_VARIABLES and "EXECUTE" not in words
    return replace(
        statement,
        traits=frozenset(traits),
        effects=effects,
        user_variables=variable_names(tokens) if shows_names else None,
    )


_ALTERED = {"ALTER": "TABLE", "CREATE": "INDEX", "DROP": "INDEX"}


def _of_verb(words: Sequence[str], start: int) -> Iterator[Trait]:
    """Yield the traits that follow from the first words of a statement."""
    match words[start : start + 3]:
        case [verb, after, _] if verb in WRITE_WORDS and (not start or after != "("):
            yield from (Trait[verb], Trait.USES_TABLES)
        case ["LOAD" | "CALL" | "HANDLER" | "LOCK" | "TRUNCATE", *_]:
            yield Trait.USES_TABLES
        case ["SHOW", *rest] if {"COLUMNS", "FIELDS", "INDEX", "INDEXES", "KEYS"}.intersection(rest):
            yield Trait.USES_TABLES
        case ["EXPLAIN" | "DESCRIBE" | "DESC" | "ANALYZE", *_] if not start:
            if next((word for word in words if word == "SELECT" or word in WRITE_WORDS), "") != "SELECT":
                yield Trait.USES_TABLES
        case ["ALTER" | "CREATE" | "DROP" as verb, *rest] if not start and _ALTERED[verb] in rest:
            yield Trait.ALTERS
        case ["COMMIT" | "ROLLBACK", *rest] if "TO" not in rest:
            yield Trait.ENDS_TRANSACTION
        case ["SAVEPOINT", *_] if words[start - 1] not in ("TO", "RELEASE"):
            yield Trait.SETS_SAVEPOINT
        case ["SET", "TRANSACTION", "ISOLATION" | "READ"]:
            yield Trait.SETS_CHARACTERISTICS
        case ["START", "TRANSACTION", _]:
            for number in range(start, len(words)):
                if words[number] == ";" or (number > start and words[number : number + 2] == _START):
                    break
                if words[number] == "SNAPSHOT":
                    yield Trait.CONSISTENT_SNAPSHOT
                elif words[number] == "READ":
                    yield Trait.ACCESS_MODE


def traits_of_read(tokens: Sequence[Token], *, has_tables: bool) -> frozenset[Trait]:
    """Return the traits that say what a row in the result of a read-only query proves.

    Args:
        tokens: the tokens of the query.
        has_tables: whether each of its table references is known to name a user's table or view.
    """
    words = keywords(tokens)
    pairs = list(pairwise(words))
    cursor = Cursor(tokens[:-1])
    top = [pairs[cursor.at] for _ in cursor.outside()]
    traits = set()
    if (
        has_tables
        and words[0] == "SELECT"
        and next((after for word, after in top if word == "FROM"), "DUAL") not in ("(", "DUAL")
        and not any(word in SET_OPERATORS for word, _ in top)
        and not any(word == "RIGHT" and after != "(" for word, after in pairs)
    ):
        traits.add(Trait.FROM_TABLE)
    is_grouped = top.count(("GROUP", "BY")) > top.count(("FOR", "GROUP")) and "ROLLUP" not in words
    # A function in a subquery may aggregate the rows of the outer query.
    if not (is_grouped and traits) and any(
        word in _AGGREGATE_FUNCTIONS and after == "(" for word, after in pairs
    ):
        traits.add(Trait.AGGREGATES)
    return frozenset(traits)
