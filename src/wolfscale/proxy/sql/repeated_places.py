"""This module finds the places in SQL that MariaDB may evaluate for several rows (pure)."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from wolfscale.mysql.lexer import Token

_CHANGES = ("UPDATE", "DELETE", "LOAD")


@dataclass(slots=True)
class _Block:
    """A block is a query, a change of rows, or a clause that follows the rows of an INSERT.

    Attributes:
        outer: the index of the block around it.
        has_rows: it may work on several rows, as far as it has been read.
        has_limit: it has LIMIT 1.
    """

    outer: int
    verb: str
    has_rows: bool = False
    has_limit: bool = False


def is_any_repeated(tokens: Sequence[Token], starts: Collection[int]) -> bool:
    """Return whether a token that starts at one of these offsets may be evaluated for several rows."""
    words = ["", *(token.word for token in tokens), "", "", ""]
    blocks, places = [_Block(0, "")], list[tuple[int, bool]]()
    levels = [[0, 0]]  # for each open parenthesis, the block around it and the block at the token
    source, has_several = "", False  # where an INSERT gets its rows, and whether it may get several
    for number, token in enumerate(tokens):
        before, word, *after = words[number : number + 5]
        outer, current = level = levels[-1]
        block, is_own, is_top = blocks[current], current != outer, len(levels) == 1
        if token.start in starts:
            # LIMIT 1 comes too late for a query's conditions, and for the argument of an aggregate.
            places.append((current, block.verb == "UPDATE" or (is_own and not block.has_rows)))
        match "" if before in (".", "@") else word:
            case "(":
                levels.append([current, current])
            case ")" if not is_top:
                levels.pop()
            case ";":
                levels, source, has_several = [[0, 0]], "", False
            case "INSERT" | "REPLACE" if after[0] != "(":
                source = ""
            case "SET" if is_top and not (is_own or source):
                source = word
            case "VALUES" | "VALUE" if is_top and after[0] == "(" and not (is_own or source):
                source = "VALUES"
            case "," if is_top and not is_own and source == "VALUES":
                has_several = True
            case "FROM" if is_own and after[0] != "DUAL" and block.verb == "SELECT":
                block.has_rows = True
            case "LIMIT" if is_own and _is_one(tokens[number + 1 : number + 3]):
                block.has_limit = True
            case "RETURNING" | "UPDATE" if word == "RETURNING" or before == "KEY":
                level[1] = len(blocks)
                blocks.append(_Block(outer, "", has_rows=has_several or not source))
            case verb if verb == "SELECT" or (verb in _CHANGES and is_top and not is_own):
                level[1] = len(blocks)
                blocks.append(_Block(outer, verb, has_rows=verb != "SELECT"))
    is_in_repeated = [False]
    for block in blocks[1:]:
        is_in_repeated.append(is_in_repeated[block.outer] or blocks[block.outer].has_rows)
    return any(
        is_in_repeated[at] or (blocks[at].has_rows and not (is_limited and blocks[at].has_limit))
        for at, is_limited in places
    )


def _is_one(limit: Sequence[Token]) -> bool:
    """Return whether the tokens after LIMIT allow one row, and are no offset."""
    return bool(limit) and limit[0].value == "1" and limit[-1].word != ","
