"""Shortens long statements for classification, piece by piece: the same ones without their data (pure).

What a statement is does not depend on what its long literals hold. Of a row change or a call nothing after
its first word matters but some names and signs (`runs.MEANING`), and a query of very many tokens is judged by
their number alone. So a text of 60 MiB comes down to some KiB, which the lexer and the rules read as they
would read the whole of it. Comments become empty ones. What PREPARE or EXECUTE IMMEDIATE runs is a statement
inside a literal, and is condensed itself.

Nothing is left out any more after what would take the lexer itself to read: an executable comment that is
more than words and short strings. Nor, in a literal that is a statement, after a backslash or an executable
comment, since such a literal is read in several ways (`rules.refusals`).
"""

import math
import re

from wolfscale.proxy.sql.lexer import ELSE_NOTHING, WORD_CHARACTER, LexerMode, string_value
from wolfscale.proxy.sql.runs import (
    COUNTS,
    SYSTEM_SCHEMAS,
    kept_whole,
    literal_content,
    meaningless,
    more_commas,
    name_quotes,
    past_values,
)

KEPT_CHARACTERS = 512
"""A literal up to this length stays as it is."""
PIECE_BYTES = 1 << 16
"""What is fed at a time: some hundred microseconds of work."""
MAX_QUERY_TOKENS = 4000
"""Longer queries are not judged, so that their rest is left out."""
_POLL_CHARACTERS = 16 * 1024
"""A query that is as long as this may have more tokens."""
_FAR_CHARACTERS = 64 * 1024
"""An executable comment's end is looked for so far."""
_DEEPEST = 8
_PLACEHOLDER = "long"
_ROW_WORDS = frozenset({"INSERT", "REPLACE", "UPDATE", "DELETE", "LOAD", "CALL"})
"""First words of statements of which only `runs.MEANING` matters."""
QUERY_WORDS = frozenset({"SELECT", "WITH", "VALUES", "("})
"""First words of queries."""
_MAX_NAME = 32
"""More than any of these names has, with its quotes."""
_AFTER_DASHES = frozenset(map(chr, range(0x21))) | {"\x7f"}
_EMPTY_COMMENT = "/**/"
_LEFT_OUT = " _ "
"""Stands for what was left out where something follows it."""
_BLANKS = re.compile(r"(?:[\x00-\x20]|/\*\*/)+")
_FIRST_WORD = re.compile(rf"[\x00-\x20;]*+(\(|{WORD_CHARACTER}*+)")
_NAME = re.compile(rf"{WORD_CHARACTER}++|@@?+(?:{WORD_CHARACTER}|\.)*+|:=?+|`[^`]*+|\"[^\"]*+")
"""What `runs.meaningless` stops at, or its beginning where the text is cut there."""
_ALONE = frozenset({"@", "@@", ":"})
"""Signs that mean something with what follows them only."""
_NO_CALL = re.compile(r"[\x00-\x20]*+[^(/#-]")
"""What follows one of `runs.COUNTS` where it is certainly no function's."""
_BEFORE_STATEMENT = re.compile(r"(?i)(?<![\w$])(?:FROM|IMMEDIATE(?: ?\(| \w+)?) ?\Z")
"""What stands before a literal that is a statement, blanks taken together."""
_SIMPLE_EXECUTABLE = re.compile(
    r"/\*M?!(?:[^'\"`#/*\\-]++|'[^'\\]*+'|`[^`]*+`" + ELSE_NOTHING + r")*+\*/",
)
"""An executable comment that ends there, however it is read."""


class LongStatementScanner:
    """Reads one text and gives it back short.

    Its characters must be such that all that means anything is ASCII, see `lexer.decode_sql`.

    Attributes:
        first_word: of its first statement, upper case; "" if that begins with none.
    """

    def __init__(self, mode: LexerMode, *, depth: int = 0) -> None:
        """Begin a text.

        Args:
            mode: how its server reads it.
            depth: of how many literals it is inside; those are read in both ways (see `rules.refusals`).
        """
        self.first_word = ""
        self._mode = mode
        self._depth = depth
        self._out: list[str] = []
        self._statements = 0
        self._begins = True
        """Whether nothing of the next statement has come yet."""
        self._first = 0
        """Where in `_out` the statement under way begins."""
        self._size = 0
        """How much of it is there."""
        self._look: float = math.inf
        """The size at which its commas are counted."""
        self._dropping = False
        """Whether what means nothing is left out."""
        self._names: set[str] = set()
        """What was kept of that."""
        self._forgets = False
        self._executable = False
        self._verbatim = False
        """Whether all that follows is kept as it is."""
        self._rest = ""
        """Up to some characters that mean something only with those that follow."""
        self._inside = ""
        """What ends the quotes or comment that the text read so far leaves open; empty: it leaves none."""
        self._held: str | None = None
        """The beginning of the literal under way, as long as it is short."""
        self._child: LongStatementScanner | None = None
        """Condenses the literal under way, which is a statement."""

    @property
    def several(self) -> bool:
        """Whether there is more than one statement, or an executable comment, which may hold anything."""
        return self._statements > 1 or self._executable

    def forget(self) -> str:
        """Give away what has come so far, and keep nothing from now on, but what `several` needs."""
        kept = "".join(self._out)
        self._out.clear()
        self._forgets = True
        self._look = math.inf
        return kept

    def feed(self, text: str) -> None:
        """Read the next piece."""
        text, self._rest = self._rest + text, ""
        while self._size >= self._look and not self._inside:
            text = self._without_rest() + text
        end = len(text)
        if self._depth and not self._verbatim:
            # To both ways to read it the text is the same up to its first backslash.
            backslash = text.find("\\")
            end = end if backslash < 0 else backslash
        self._read(text[:end] if end < len(text) else text)
        if end < len(text):
            self._keep_all()
            self._emit(self._rest + text[end:])
            self._rest = ""

    def finish(self) -> str:
        """The text, when all of it was read; what its end leaves open is open in it too."""
        if self._size >= self._look:
            self.feed("")
        if self._inside and self._inside not in ("\n", "*/"):
            if self._rest == self._inside:
                self._rest = ""
                self._close()
            else:
                self._keep_all()
        elif self._inside == "*/":
            self._resume()
            self._emit("/*")
        if self._rest:
            self._resume()
            self._emit(self._rest)
        return "".join(self._out)

    def _read(self, text: str) -> None:
        position, is_tried = 0, False
        while position < len(text):
            if self._verbatim:
                self._emit(text[position:])
                return
            if self._inside:
                position = self._to_end(text, position)
            elif self._dropping and not is_tried:
                # Once in a piece, since it looks at all that is left of it.
                position, is_tried = past_values(text, position, self._mode), True
            else:
                position = self._outside(text, position)

    def _outside(self, text: str, position: int) -> int:
        """Read on outside of quotes and comments; where to go on."""
        if self._begins:
            found = _FIRST_WORD.match(text, position)
            assert found is not None
            word, position = found[1], found.end()
            if position == len(text) and word != "(" and len(word) < _MAX_NAME:
                self._rest = word
                return position
            if word:
                self._begin(word)
                return position
        if self._dropping:
            found = meaningless(self._mode, several=self._statements > 1).match(text, position)
        else:
            found = kept_whole(self._mode, KEPT_CHARACTERS).match(text, position)
        assert found is not None
        if found.end() > position:
            self._emit(found.group())
            position = found.end()
        left = len(text) - position
        match text[position : position + 1]:
            case "":
                return position
            case ";":
                self._dropping = False
                self._emit(";")
                self._begins = True
                self._first, self._size, self._look = len(self._out), 0, math.inf
                self._names.clear()
            case "#":
                self._comment("\n")
            case "-":
                return self._dashes(text, position, left)
            case "/":
                return self._slash(text, position, left)
            case "'" | '"' | "`" as quote if not self._dropping or quote not in name_quotes(self._mode):
                self._inside, self._held = quote, ""
            case _:
                return self._name(text, position)
        return position + 1

    def _begin(self, word: str) -> None:
        """A statement begins."""
        self._emit(word)
        word = word.upper()
        if self._statements == 1:
            self.first_word = word
        # The end of an executable comment, which may be open, must be seen.
        if not self._executable:
            self._dropping = word in _ROW_WORDS
            self._look = _POLL_CHARACTERS if word in QUERY_WORDS and not self._forgets else math.inf

    def _name(self, text: str, position: int) -> int:
        """What is left out is interrupted by what matters, or by what is cut off here; where to go on."""
        found = _NAME.match(text, position)
        assert found is not None
        name, end = found.group(), found.end()
        if end == len(text):
            if len(name) < _MAX_NAME:
                self._rest = name
            elif name[0] in '"`':
                self._inside, self._held = name[0], ""
                return position + 1
            return end
        may_be_called = name.lower() in COUNTS and not _NO_CALL.match(text, end)
        if name in _ALONE or name[0] in '"`' or name.lower() in SYSTEM_SCHEMAS or may_be_called:
            # What it means is told by what follows.
            self._resume()
            return position
        if name not in self._names:
            self._names.add(name)
            self._keep(_LEFT_OUT + name)
        return end

    def _resume(self) -> None:
        """Leave out no more of this statement."""
        if self._dropping:
            self._dropping = False
            self._emit(_LEFT_OUT)

    def _without_rest(self) -> str:
        """Take back what a query has after the tokens that count, to be read as what is left out."""
        kept = "".join(self._out[self._first :])
        found = more_commas(self._mode, MAX_QUERY_TOKENS).match(kept)
        if found is None:
            self._look *= 2
            return ""
        self._out[self._first :] = [found.group()]
        self._dropping, self._look = True, math.inf
        return kept[found.end() :]

    def _dashes(self, text: str, position: int, left: int) -> int:
        if left < 3 and text[position:] in ("-", "--"):
            self._rest = text[position:]
            return len(text)
        if text.startswith("--", position) and text[position + 2] in _AFTER_DASHES:
            self._comment("\n")
            return position + 2
        self._emit("-")
        return position + 1

    def _slash(self, text: str, position: int, left: int) -> int:
        if not text.startswith("/*", position):
            if left < 2:
                self._rest = text[position:]
                return len(text)
            self._emit("/")
            return position + 1
        if left < 4:
            self._rest = text[position:]
            return len(text)
        if not text.startswith(("!", "M!"), position + 2):
            self._comment("*/")
            return position + 2
        self._executable = True
        self._look = math.inf
        self._resume()
        simple = None if self._depth else _SIMPLE_EXECUTABLE.match(text, position)
        if simple is not None:
            self._emit(simple.group())
            return simple.end()
        if not self._depth and left < _FAR_CHARACTERS and "*/" not in text[position:]:
            self._rest = text[position:]
            return len(text)
        self._keep_all()
        return position

    def _comment(self, closing: str) -> None:
        self._inside = closing
        # A blank would make a comment of two dashes before it.
        self._emit(_EMPTY_COMMENT)

    def _to_end(self, text: str, position: int) -> int:
        """Read on inside quotes or a comment; where to go on."""
        closing = self._inside
        if closing in ("\n", "*/"):
            found = text.find(closing, position)
            if found < 0:
                if closing == "*/" and text.endswith("*"):
                    self._rest = "*"
                return len(text)
            self._inside = ""
            return found + len(closing)
        content = literal_content(closing, self._mode).match(text, position)
        assert content is not None
        self._literal(content.group())
        position = content.end()
        if self._verbatim:
            return position
        if len(text) - position < 2:
            # A backslash, or a quote that may be doubled.
            self._rest = text[position:]
            return len(text)
        self._close()
        return position + 1

    def _literal(self, content: str) -> None:
        """The next piece of a literal's content, as it stands."""
        if self._held is not None:
            self._held += content
            if len(self._held) <= KEPT_CHARACTERS:
                return
            if self._is_statement():
                if self._depth >= _DEEPEST:
                    self._keep_all()
                    return
                self._child = LongStatementScanner(self._mode, depth=self._depth + 1)
            content, self._held = self._held, None
        if self._child is not None:
            quote = self._inside
            escapes = self._mode.backslash_escapes
            self._child.feed(string_value(quote + content + quote, backslash_escapes=escapes))

    def _is_statement(self) -> bool:
        """Whether the literal that begins here is one that is prepared or run."""
        if self._inside == "`" or self._dropping:
            return False
        if self._executable:
            return True  # what stands before it is not plain to see
        tail, number = "", len(self._out)
        while number and len(tail) < 100:
            number -= 1
            tail = _BLANKS.sub(" ", self._out[number][-PIECE_BYTES:] + tail)
        return _BEFORE_STATEMENT.search(tail) is not None

    def _close(self) -> None:
        """The literal ends."""
        quote, child, held = self._inside, self._child, self._held
        self._inside, self._child, self._held = "", None, None
        if child is not None:
            held = self._condensed(child, quote)
        self._emit(quote + (_PLACEHOLDER if held is None else held) + quote)

    def _condensed(self, child: "LongStatementScanner", quote: str) -> str:
        """A literal's content, or its beginning, as it stands between quotes."""
        content = child.finish()
        if self._mode.backslash_escapes:
            content = content.replace("\\", "\\\\")
        return content.replace(quote, quote * 2)

    def _keep_all(self) -> None:
        """Keep what follows as it is, the rest of a literal or comment that is under way too."""
        self._verbatim = True
        self._look = math.inf
        self._resume()
        if self._inside == "*/":
            self._emit("/*")
        elif self._inside == "\n":
            self._emit("#")
        elif self._inside:
            child, held = self._child, self._held
            if child is not None:
                held = self._condensed(child, self._inside)
            self._emit(self._inside + (held or ""))
        self._inside, self._child, self._held = "", None, None

    def _emit(self, text: str) -> None:
        if self._begins and text not in (";", _EMPTY_COMMENT):
            self._begins = False
            self._statements += 1
        if not self._dropping:
            self._keep(text)

    def _keep(self, text: str) -> None:
        if not self._forgets:
            self._out.append(text)
            self._size += len(text)
