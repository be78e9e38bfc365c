"""A structure is a digest without its names and repeated terms; equal structures are classified alike (pure).

Applications with a table for each tenant, generated aliases or generated conditions have few structures, but
digests without end. A structure keeps the words of the `vocabulary` and all symbols. Of the other words only
those that name the tables of a read-only query reach a classification, so a `Template` knows their places.

Only queries, DML and savepoints have a structure, and only as one statement without variables. No step here
tokenizes a statement whose structure is known.
"""

import functools
import re
from collections.abc import Sequence
from dataclasses import dataclass, replace

from wolfscale.mysql.changed_tables import TableName
from wolfscale.mysql.lexer import WORD_CHARACTER, LexerMode, TokenKind, tokenize
from wolfscale.proxy.rules.classification import classify_tokens
from wolfscale.proxy.rules.queries import user_tables
from wolfscale.proxy.rules.query_tokens import may_nest_too_deeply, opened_tokens
from wolfscale.proxy.rules.replica_safe import SYSTEM_SCHEMAS
from wolfscale.proxy.rules.statement import Kind, Statement
from wolfscale.proxy.rules.vocabulary import VOCABULARY
from wolfscale.proxy.sql.digest_text import DigestText
from wolfscale.proxy.sql.scanner import MAX_QUERY_TOKENS

_has_verb = re.compile(
    rb"(?:[\s(]|/\*\*/)*+(?:SELECT|WITH|INSERT|REPLACE|UPDATE|DELETE|SAVEPOINT|RELEASE|ROLLBACK)\b",
    re.IGNORECASE,
).match
_UNQUOTED = rf"{WORD_CHARACTER[:-1]}0-9]{WORD_CHARACTER}*+"
_split_at_words = {
    False: re.compile(rf"({_UNQUOTED}|`[^`]*+`)").split,
    True: re.compile(rf'({_UNQUOTED}|`[^`]*+`|"[^"]*+")').split,
}
"""These functions, without and with ANSI_QUOTES, return the words of a digest at the odd indexes."""
_WORD = "'"
"""This character marks the place of a word; a digest that has one of its own has no structure."""
_is_simple = re.compile(r"[' !%&()*+,./<=>?^{|}~-]*+[; ]*+").fullmatch
"""This function matches what may stand between words: no variable, open quote, digit or second statement."""
_KEPT = {word: word for word in VOCABULARY} | {
    f"{quote}{word}{quote}": f"`{word}`" for word in VOCABULARY for quote in '`"'
}
_words_in = re.compile(r"[A-Z_]\w*+").findall

_GROUP = r"\([^()]*+\)"
for _ in range(2):
    _GROUP = rf"\((?:[^()]++|{_GROUP})*+\)"
_OPERAND = rf"(?!(?:OR|WHEN)\b)(?:-?[\w?`.]++(?:{_GROUP})?|{_GROUP})"
_COMPARISON = r" ?[<=>!]++ ?| IS (?:NOT )?| (?:NOT )?(?:LIKE|IN|BETWEEN \? AND) ?"
_PREDICATE = rf"(?:NOT )?{_OPERAND}(?:(?:{_COMPARISON}){_OPERAND})?"
_CONDITION = rf"{_PREDICATE}(?: AND {_PREDICATE}){{0,15}}"
_split_at_terms = re.compile(
    rf"( OR {_CONDITION}(?= OR )| WHEN {_CONDITION} THEN {_OPERAND}(?= WHEN )| AND {_PREDICATE}(?= AND ))"
).split
"""This function returns, at the odd indexes, the terms of an OR, a CASE or an AND that another follows."""
_counts_each_time = re.compile(r"SELECT|JOIN|\bON\b|USING").search
"""A term with one of these words may name a table, or changes the number of joins without a condition."""


@dataclass(frozen=True, slots=True)
class Structure:
    """A structure comes with what one digest has in its places.

    Attributes:
        key: the structure, as SQL with `_` for each name.
        words: the digest's word for each word of `key`, with its quotes.
        text: the whole digest, with one space for each gap and comment.
        has_repeats: whether `key` has lost terms.
    """

    key: str
    words: Sequence[str]
    text: str
    has_repeats: bool

    def tables(self, places: Sequence[Sequence[int]]) -> frozenset[TableName] | None:
        """Return the tables whose parts are the words at these places, or None as `user_tables` does."""
        return user_tables([_unquoted(self.words[place]) for place in parts] for parts in places)


@dataclass(frozen=True, slots=True)
class Template:
    """A template classifies all SQL of one structure.

    Attributes:
        statement: the classification of one such statement.
        places: the indexes in `Structure.words` of the parts of each table in its `opens`.
    """

    statement: Statement
    places: Sequence[Sequence[int]]

    def filled(self, structure: Structure, digest: DigestText) -> Statement | None:
        """Return the classification of a statement, or None if one of its tables has an unusual name."""
        if not self.places:
            return replace(self.statement, digest=digest)
        if (opens := structure.tables(self.places)) is None:
            return None
        return replace(self.statement, reads=self.statement.reads and opens, opens=opens, digest=digest)


# The relay, the statistics and the session's task ask in a row about a statement that misses.
@functools.lru_cache(maxsize=32)
def structure_of(sql: bytes, digest: bytes, mode: LexerMode) -> Structure | None:
    """Return the structure of SQL that has this digest, or None if it has none."""
    if not _has_verb(digest) or b"'" in digest:
        return None
    parts = _split_at_words[mode.ansi_quotes](digest.decode("latin-1"))
    words, between = parts[1::2], _WORD.join(parts[::2])
    between = " ".join(between.replace("/**/", " ").split())
    # Adjacent words are one name with a doubled quote. Dashes may come to look like a comment.
    if not _is_simple(between) or _WORD * 2 in between or "--" in between:
        return None
    if len(sql) > MAX_QUERY_TOKENS:
        # The digest has lost two tokens with each item of a list.
        tokens = len(between) - between.count(" ") + 2 * (sql.count(b",") - digest.count(b","))
        if tokens > MAX_QUERY_TOKENS:
            return None
    parts[::2] = between.split(_WORD)
    text = "".join(parts)
    parts[1::2] = [_KEPT.get(word.upper()) or ("`_`" if word[0] in '`"' else "_") for word in words]
    key = "".join(parts)
    whole = key
    if (" OR " in key or " WHEN " in key or key.count(" AND ") > 2) and not may_nest_too_deeply(key):
        key, words = _without_repeats(key, words)
    return Structure(key, words, text, has_repeats=key != whole)


def _without_repeats(key: str, words: list[str]) -> tuple[str, list[str]]:
    """Drop each term that the same OR, CASE or AND has had already, together with its words.

    The rules ask whether something occurs and what occurs first, so only their limits could notice.
    """
    pieces: list[str] = []
    kept: list[str] = []
    repeatable: dict[str, int] = {}
    place = 0
    for number, piece in enumerate(_split_at_terms(key)):
        if not piece:
            continue
        if not number & 1:
            repeatable.clear()
        count = repeatable.get(piece)
        if count is None:
            count = len(_words_in(piece))
            pieces.append(piece)
            kept += words[place : place + count]
            if number & 1 and not _counts_each_time(piece):
                repeatable[piece] = count
        place += count
    return "".join(pieces), kept


def template_of(structure: Structure, statement: Statement) -> Template | None:
    """Return a template from the classification of one statement, or None if it may depend on names."""
    # The reason for the leader may name a function that may write, or a system table.
    is_understood = statement.kind is not Kind.OTHER or (statement.evaluates and not statement.may_write)
    if not is_understood or not SYSTEM_SCHEMAS.isdisjoint(_words_in(structure.key)):
        return None
    if statement.kind is not Kind.READ:
        return Template(statement, ())
    places = _table_places(structure)
    if structure.tables(places) != statement.opens or statement.reads not in (None, statement.opens):
        return None
    return Template(statement, places)


def unparsed_read_of(structure: Structure) -> Statement | None:
    """Apply the rules to a SELECT without its repeated terms; return None unless it is an unparsed read."""
    key, mode = structure.key, LexerMode()
    if not (structure.has_repeats and key.startswith("SELECT") and SYSTEM_SCHEMAS.isdisjoint(_words_in(key))):
        return None
    read = classify_tokens(tokenize(key, mode), mode, "", parses=False)
    opens = structure.tables(_table_places(structure)) if read.kind is Kind.READ else None
    return None if opens is None else replace(read, opens=opens)


def _table_places(structure: Structure) -> Sequence[Sequence[int]]:
    tokens, kinds = tokenize(structure.key, LexerMode()).tokens, (TokenKind.WORD, TokenKind.QUOTED)
    words = (token for token in tokens if token.kind in kinds)
    indexes = {token.start: index for index, token in enumerate(words)}
    return tuple(tuple(indexes[token.start] for token in parts) for parts in opened_tokens(tokens) or ())


def _unquoted(word: str) -> str:
    return word[1:-1] if word[0] in '`"' else word
