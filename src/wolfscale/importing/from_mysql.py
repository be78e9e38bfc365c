"""This module translates MySQL's definitions into MariaDB's (pure).

It changes what MariaDB would silently read differently, and common syntax that MariaDB lacks. Rare syntax
stays as it is, and gets MariaDB's error.
"""

import re
from collections.abc import Sequence

from wolfscale.importing.errors import ImportFailed
from wolfscale.mysql.lexer import LexerMode, Token, TokenKind, tokenize

_COLLATIONS = (
    (255, "utf8mb4_0900_ai_ci", "utf8mb4_uca1400_nopad_ai_ci"),
    (278, "utf8mb4_0900_as_cs", "utf8mb4_uca1400_nopad_as_cs"),
    (305, "utf8mb4_0900_as_ci", "utf8mb4_uca1400_nopad_as_ci"),
    (309, "utf8mb4_0900_bin", "utf8mb4_nopad_bin"),
)
COLLATIONS = {theirs: ours for _, theirs, ours in _COLLATIONS}
"""This table maps MySQL's own collations to the MariaDB collations that are closest to them."""

# MariaDB has another default for utf8mb4, and since 11.5 for the other Unicode character sets too.
_DEFAULT_COLLATIONS = {"utf8mb4": COLLATIONS["utf8mb4_0900_ai_ci"]} | {
    name: f"{name}_general_ci" for name in ("utf8", "utf8mb3", "ucs2", "utf16", "utf32")
}
# MariaDB would take these for stored functions, so a program would fail only when it runs.
_MISSING_FUNCTIONS = frozenset(
    [
        "ANY_VALUE",
        "BIN_TO_UUID",
        "GROUPING",
        "IS_UUID",
        "JSON_STORAGE_FREE",
        "JSON_STORAGE_SIZE",
        "REGEXP_LIKE",
        "ST_LATITUDE",
        "ST_LONGITUDE",
        "ST_SWAPXY",
        "ST_TRANSFORM",
        "UUID_TO_BIN",
    ]
)
_KEYS = frozenset(
    [
        "CHECK",
        "CONSTRAINT",
        "FOREIGN",
        "FULLTEXT",
        "INDEX",
        "KEY",
        "PARTITION",
        "PRIMARY",
        "SPATIAL",
        "UNIQUE",
    ]
)
_BEFORE_NAME = frozenset({".", "EXISTS", "INDEX", "INTO", "KEY", "REFERENCES", "TABLE"})
_BEFORE_KIND = ("FULLTEXT", "SPATIAL", "TEMPORARY", "UNIQUE")
_VISIBILITY = {"INVISIBLE": "IGNORED", "VISIBLE": "NOT IGNORED"}
# MariaDB skips the executable comments of MySQL 5.7 and 8, and MySQL skips MariaDB's.
_MYSQL_COMMENT = re.compile(r"/\*!(?:50[7-9]|80[0-4])[0-9]{2}(?![0-9])")
_DEFAULT_MODE = LexerMode()
_TOP = -1

_Part = list[int]
"""A part holds the places of the tokens between two commas, without those inside its parentheses."""


def collation_of(number: int) -> str | None:
    """Return MariaDB's collation for the id of one of `COLLATIONS`, or None for any other id."""
    return next((ours for known, _, ours in _COLLATIONS if known == number), None)


def sql_mode_of(sql_mode: str) -> str:
    """Return the sql_mode in which MariaDB comes closest to MySQL in this one."""
    flags = [flag for flag in sql_mode.split(",") if flag]
    if "TIME_TRUNCATE_FRACTIONAL" not in flags:
        flags.append("TIME_ROUND_FRACTIONAL")
    # MariaDB's ONLY_FULL_GROUP_BY also refuses the columns that depend on a grouped key, as ORMs select them.
    return ",".join(flag for flag in flags if flag not in ("TIME_TRUNCATE_FRACTIONAL", "ONLY_FULL_GROUP_BY"))


def translated(ddl: str, mode: LexerMode = _DEFAULT_MODE) -> str:
    """Return the statement with which MariaDB makes what a DDL statement makes on MySQL.

    Raises:
        ImportFailed: MariaDB cannot make the same, or could not apply the rows of such a table.
    """
    # The offsets stay the same, so the tokens can come from the original and the comments from this text.
    as_run = _MYSQL_COMMENT.sub("/*!50000", ddl).replace("/*M!", "/*M ")
    tokens = tokenize(as_run, mode).tokens
    statement = _Statement(tokens, [ddl[token.start : token.end] for token in tokens])
    statement.translate()
    pieces: list[str] = []
    done = 0
    for token, text in zip(tokens, statement.texts, strict=True):
        pieces += as_run[done : token.start], text
        done = token.end
    return "".join(pieces) + as_run[done:]


class _Statement:
    """A statement is translated by changing the texts of its tokens."""

    def __init__(self, tokens: Sequence[Token], texts: list[str]) -> None:
        self.texts = texts
        self._tokens = tokens
        self._lists: dict[int, list[_Part]] = {_TOP: [[]]}
        opened = [_TOP]
        for place, token in enumerate(tokens):
            if token.word == ")" and len(opened) > 1:
                opened.pop()
            if token.word in (",", ";"):
                self._lists[opened[-1]].append([])
            else:
                self._lists[opened[-1]][-1].append(place)
            if token.word == "(":
                opened.append(place)
                self._lists[place] = [[]]

    def translate(self) -> None:
        head = [word for word in map(self._word, range(3)) if word not in _BEFORE_KIND]
        kind = head[1] if head[1:] and head[0] in ("CREATE", "ALTER", "DROP") else ""
        has_options = kind in ("TABLE", "DATABASE", "SCHEMA", "INDEX")
        for opener, parts in self._lists.items():
            for part in parts:
                words = set(map(self._word, part))
                for place in part:
                    self._anywhere(place, opener)
                    self._character_set(place, words, is_option=has_options and opener == _TOP)
                    if has_options:
                        (self._option if opener == _TOP else self._introducer)(place)
        first, *others = self._lists[_TOP]
        if kind == "INDEX":
            self._key(first)
        elif kind == "TABLE" and head[0] == "CREATE":
            self._elements(next((place for place in first if self._word(place) == "("), None))
        elif kind == "TABLE" and head[0] == "ALTER":
            for part in (first[5 if self._word(3) == "." else 3 :], *others):
                self._alteration(part)

    def _word(self, place: int) -> str:
        return self._tokens[place].word if 0 <= place < len(self._tokens) else ""

    def _kind(self, place: int) -> TokenKind | None:
        return self._tokens[place].kind if place < len(self._tokens) else None

    def _value_of(self, place: int) -> tuple[int, str]:
        """Return the place and the lower-case text of what follows a keyword and an optional `=`."""
        place += 1 + (self._word(place + 1) == "=")
        return place, self._tokens[place].value.lower() if place < len(self._tokens) else ""

    def _drop(self, first: int, last: int) -> None:
        self.texts[first : last + 1] = [""] * len(self.texts[first : last + 1])

    def _anywhere(self, place: int, opener: int) -> None:
        word, is_no_name = self._word(place), self._word(place - 1) not in _BEFORE_NAME
        if word in ("COLLATE", "COLLATION_CONNECTION"):
            at, name = self._value_of(place)
            if name in COLLATIONS:
                self.texts[at] = COLLATIONS[name]
        elif word == "USING" and self._word(opener - 1) == "CONVERT":
            at, name = self._value_of(place)
            if name in _DEFAULT_COLLATIONS:
                self.texts[place] = ", CHAR CHARACTER SET"
                self.texts[at] += f" COLLATE {_DEFAULT_COLLATIONS[name]}"
        elif word in _MISSING_FUNCTIONS and self._word(place + 1) == "(" and is_no_name:
            raise ImportFailed(f"MariaDB has no function {word}(): write the definition without it")

    def _character_set(self, place: int, words: set[str], *, is_option: bool) -> None:
        """Add the collation that MySQL gives a character set which is named without one."""
        first = place - (self._word(place) == "SET")
        if self._word(first) not in (("CHARSET",) if first == place else ("CHARACTER", "CHAR")):
            return
        at, name = self._value_of(place)
        # Elsewhere `charset = 'utf8mb4'` compares a column.
        if name not in _DEFAULT_COLLATIONS or not (is_option or at == place + 1 or self._word(at)):
            return
        if self._word(first - 1) == "SET" or self._word(first - 2) == "OUTFILE":
            return
        # In a routine's header the body follows in the same part.
        nearby = {self._word(at + 1)} if "RETURNS" in words else words
        if "COLLATE" not in nearby and "BINARY" not in (self._word(first - 1), self._word(at + 1)):
            self.texts[at] += f" COLLATE {_DEFAULT_COLLATIONS[name]}"

    def _introducer(self, place: int) -> None:
        # MariaDB stores a table's expression without the escapes of a string that has an introducer.
        is_introducer = self._word(place) == "_UTF8MB4" and self._kind(place + 1) is TokenKind.STRING
        if is_introducer and {"'", "\\"} & set(self._tokens[place + 1].value):
            self._drop(place, place)

    def _option(self, place: int) -> None:
        """Drop the options that only say how MySQL stores a table, or how it alters one."""
        word, (at, value) = self._word(place), self._value_of(place)
        is_dropped = word in ("ENCRYPTION", "COMPRESSION") and self._kind(at) is TokenKind.STRING
        if is_dropped or (word == "AUTOEXTEND_SIZE" and value[:1].isdigit()):
            is_last = self._word(at + 1) == "," or at + 1 == len(self._tokens)
            before = self._word(place - 1)
            self._drop(place - (before == "DEFAULT" or (before == "," and is_last)), at)
        elif word in ("ALGORITHM", "LOCK") and self._word(at) in ("INSTANT", "INPLACE", "NONE", "SHARED"):
            if self._word(place - 1) not in ("CHANGE", "COLUMN"):
                self.texts[at] = "DEFAULT"
        elif word == "START" and self._word(at) == "TRANSACTION" and at + 1 == len(self._tokens):
            self._drop(place, at)  # MySQL logs CREATE TABLE ... SELECT with this ending

    def _alteration(self, part: _Part) -> None:
        match [self._word(place) for place in part]:
            case ["DROP", "CHECK", *_]:
                self.texts[part[1]] = "CONSTRAINT"
            case ["ALTER", "INDEX" | "CHECK" | "CONSTRAINT", *_]:
                self._key(part)
            case ["ADD", "(", *_] | ["ADD", "COLUMN", "(", *_]:
                self._elements(next(place for place in part if self._word(place) == "("))
            case ["ADD" | "MODIFY" | "CHANGE" as verb, second, *_]:
                self._element(part[1 + (second == "COLUMN") + (verb == "CHANGE") :])

    def _elements(self, opener: int | None) -> None:
        for part in [] if opener is None else self._lists[opener]:
            self._element(part)

    def _element(self, part: _Part) -> None:
        """Translate the definition of a column, an index or a constraint."""
        words = [self._word(place) for place in part]
        if len(words) < 2 or words[0] in _KEYS:
            self._key(part)
            return
        self._refuse_unenforced(part)
        if words[1] == "JSON":
            raise ImportFailed(
                "MariaDB cannot apply MySQL's changes of a JSON column: change its type to LONGTEXT on the "
                "source (ALTER TABLE ... MODIFY), and back to JSON on the cluster after the import"
            )
        if words[1] == "GEOMCOLLECTION":
            self.texts[part[1]] = "GEOMETRYCOLLECTION"
        for place in part[2:]:
            if self._word(place) == "SRID" and self._kind(place + 1) is TokenKind.NUMBER:
                self._drop(place, place + 1)
        if "REFERENCES" in words:
            # MySQL 8 ignores a column's own REFERENCES; MariaDB would make a foreign key.
            first = words.index("REFERENCES")
            stop = next((at for at in range(first + 2, len(part)) if words[at] in ("FIRST", "AFTER")), 0)
            self._drop(part[first], part[stop - 1])

    def _key(self, part: _Part) -> None:
        self._refuse_unenforced(part)
        words = [self._word(place) for place in part]
        if words and words[-1] in _VISIBILITY and words[0] != "DROP":
            self.texts[part[-1]] = _VISIBILITY[words[-1]]
        is_index = "(" in words and {"CHECK", "PARTITION"}.isdisjoint(words)
        columns = self._lists[part[words.index("(")]] if is_index else []
        if any(column and self._word(column[0]) == "(" for column in columns):
            raise ImportFailed("MariaDB has no index on an expression: index a generated column instead")

    def _refuse_unenforced(self, part: _Part) -> None:
        if any(self._word(place) == "NOT" and self._word(place + 1) == "ENFORCED" for place in part):
            raise ImportFailed("MariaDB enforces every CHECK constraint: drop those that are NOT ENFORCED")
