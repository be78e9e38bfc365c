"""An inspection is a statement that reads one server's data or state, and leaves nothing on its connection.

Unlike a read-only query, it may have another result on each server. A node that the client has chosen runs it
on a read-only connection, so MariaDB refuses what these rules cannot see, such as a view whose function
writes.
"""

from collections.abc import Sequence

from wolfscale.mysql.lexer import Token, words_of
from wolfscale.proxy.rules.query_tokens import only_reads
from wolfscale.proxy.sql.scanner import QUERY_WORDS

_EXPLAINING = frozenset({"EXPLAIN", "DESCRIBE", "DESC"})
_CHANGING = frozenset({"UPDATE", "DELETE"})
"""These words may follow a WITH clause."""


def is_inspection(tokens: Sequence[Token], *, executable_comment: bool) -> bool:
    """Return whether one statement is a SHOW, CHECKSUM TABLE, or a read-only query or its plan."""
    words = [token.word for token in tokens]
    if words[0] == "SHOW":
        # Agents send SHOW /*!50002 GLOBAL */ STATUS. Only a WHERE or FOR clause takes an expression.
        clause = next((number for number, word in enumerate(words) if word in ("WHERE", "FOR")), len(words))
        return only_reads(tokens[clause:])
    first = words[0]
    if first == "ANALYZE":
        first = "".join(words[4:5] if words[1:2] == ["FORMAT"] else words[1:2])
        if first == "TABLE":
            return False
    is_known = first in QUERY_WORDS or first in _EXPLAINING or first == "CHECKSUM"
    return is_known and not executable_comment and not _CHANGING & words_of(tokens) and only_reads(tokens)
