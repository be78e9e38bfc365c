"""The long-statement scanner strips the data from long SQL, chunk by chunk, before classification (pure).

The classification of a statement does not depend on the content of its long literals. In DML or a CALL, only
a few words and symbols matter after the verb (`runs.MEANING`), and a query with very many tokens is
classified by their number alone. So 60 MiB of SQL shrink to a few KiB, which the lexer and the rules classify
as they would the original. Comments are emptied. The literal of a PREPARE or EXECUTE IMMEDIATE is a
statement, and is shortened recursively. The scan takes linear time on any input.

The scanner stops shortening at anything that only the lexer can read: an executable comment with more than
words and short strings in it. In a literal that is a statement it also stops at a backslash or at any
executable comment, since `rules.refusals` reads such a literal in several modes.
"""

import math
import re
from collections.abc import Iterator

from wolfscale.mysql.lexer import WORD_CHARACTER, LexerMode, string_value
from wolfscale.proxy.sql.runs import (
    COUNTS,
    PHRASES,
    SYSTEM_SCHEMAS,
    kept_whole,
    literal_content,
    meaningless,
    more_terms,
    name_quotes,
    past_values,
)

KEPT_CHARACTERS = 512
"""The scanner keeps a literal of up to this length unchanged."""
PIECE_BYTES = 1 << 16
"""The scanner is fed chunks of this size, each a few hundred microseconds of work."""
MAX_QUERY_TOKENS = 4000
"""A query with more tokens is not parsed, so the scanner drops the rest of it."""
_POLL_CHARACTERS = 16 * 1024
"""The scanner starts counting a query's terms at this length, since it may have too many tokens."""
_FAR_CHARACTERS = 64 * 1024
"""The scanner searches this far for the end of an executable comment."""
_STEPS_A_TURN = 128
"""`feeding` yields after this many steps, which take about as long as a chunk of plain values."""
_DEEPEST = 8
_PLACEHOLDER = "long"
_ROW_WORDS = frozenset({"INSERT", "REPLACE", "UPDATE", "DELETE", "LOAD", "CALL"})
"""In statements that start with these words, only the words in `runs.MEANING` matter."""
QUERY_WORDS = frozenset({"SELECT", "WITH", "VALUES", "("})
"""A query starts with one of these tokens."""
_MAX_NAME = 32
"""Every word that the scanner looks for is shorter than this, including its quotes."""
_AFTER_DASHES = frozenset(map(chr, range(0x21))) | {"\x7f"}
_EMPTY_COMMENT = "/**/"
_LEFT_OUT = " _ "
"""This placeholder replaces dropped SQL when more SQL follows."""
_BLANKS = re.compile(r"(?:[\x00-\x20]|/\*\*/)+")
_FIRST_WORD = re.compile(rf"[\x00-\x20;]*+(\(|{WORD_CHARACTER}*+)")
_NAME = re.compile(rf"{WORD_CHARACTER}++|@@?+(?:{WORD_CHARACTER}|\.)*+|:=?+|`[^`]*+|\"[^\"]*+")
"""This pattern matches the token at which `runs.meaningless` stops, or its start at the end of a chunk."""
_ALONE = frozenset({"@", "@@", ":"})
"""The meaning of these symbols depends on the token that follows."""
_NO_CALL = re.compile(r"[\x00-\x20]*+[^(/#-]")
"""A word of `runs.COUNTS` is certainly not a function call if this pattern follows it."""
_SEQUEL = re.compile(
    r"[\x00-\x20]*+(?:(\([\x00-\x20]*+\))|(\()[\x00-\x20]*+[^/#-]"
    rf"|((?i:KEY|INDEX|UPDATE|VALUE))(?!{WORD_CHARACTER})|[^(/#-])"
)
"""This pattern matches what follows a word of `runs.PHRASES`, unless a comment may hide it."""
_CUT_SEQUEL = re.compile(r"[\x00-\x20(]*+[A-Za-z]{0,6}\Z")
_BEFORE_STATEMENT = re.compile(r"(?i)(?<![\w$])(?:FROM|IMMEDIATE(?: ?\(| \w+)?) ?\Z")
"""This pattern matches the SQL before a literal that is a statement, with whitespace collapsed."""
_SIMPLE_EXECUTABLE = re.compile(
    r"/\*M?!(?:[^'\"`#/*\\-]++|'[^'*\\]*+'|`[^`*]*+`)*+\*/",
)
"""This pattern matches an executable comment that ends at the same place, whether it is run or skipped."""
_OPTIONS = re.compile(
    r"/\*M?![0-9]*+(?:\s|(?:IGNORE|(?:LOW|HIGH)_PRIORITY|DELAYED|QUICK|STRAIGHT_JOIN|SQL_\w++)\b)*+\*/",
    re.IGNORECASE | re.ASCII,
)
"""This pattern matches an executable comment that has only options of a verb, and so hides nothing."""
_SETTINGS = re.compile(
    r"\s++STATEMENT\s(?:\s*+(?!FOR\b)[a-z_]\w*+\s*+=\s*+(?:[0-9.]++|(?!FOR\b)[a-z_]\w*+|'[\w ,:=+/-]*+')"
    r"\s*+,?)++(?<=\s)FOR\s(?:\s|/\*(?!M?!)[^*]*+\*/)*+(?=([a-z]++)[\s(])",
    re.IGNORECASE | re.ASCII,
)
"""This pattern matches SET STATEMENT from its second word to its verb, if its values are constants."""


class LongStatementScanner:
    """A scanner reads the SQL of one command in chunks and returns a shortened version.

    The SQL must be decoded so that all syntax is ASCII, see `lexer.decode_sql`.

    Attributes:
        first_word: the first word of the first statement in upper case; "" if it does not start with a word.
    """

    def __init__(self, mode: LexerMode, *, depth: int = 0) -> None:
        """Start a scan.

        Args:
            mode: the session's lexer mode.
            depth: the number of literals in which the SQL is nested. Nested SQL is read both with and without
                backslash escapes (see `rules.refusals`).
        """
        self.first_word = ""
        self._mode = mode
        self._depth = depth
        self._out: list[str] = []
        self._statements = 0
        self._begins = True
        """This flag is set until the first token of the next statement arrives."""
        self._first = 0
        """The current statement starts at this index of `_out`."""
        self._joined = 0
        """The pieces of `_out` before this index are from earlier chunks."""
        self._size = 0
        """The current statement has this many characters in `_out`."""
        self._look: float = math.inf
        """The scanner counts the current statement's terms when it reaches this size."""
        self._dropping = False
        """While this flag is set, SQL that does not affect classification is dropped."""
        self._names: set[str] = set()
        """These words have already been kept from the dropped part of the statement."""
        self._verbs: frozenset[str] = frozenset()
        """Among several statements, more DML with one of these first words changes nothing."""
        self._seen: frozenset[str] = frozenset()
        """These words, which each statement of a dump may have, matter only once."""
        self._forgets = False
        self._executable = False
        self._verbatim = False
        """Once this flag is set, all remaining SQL is kept verbatim."""
        self._rest = ""
        """These last characters of a chunk are held back, since their meaning depends on the next chunk."""
        self._inside = ""
        """This delimiter closes the quote or comment that is open; it is empty if none is open."""
        self._held: str | None = None
        """The current literal is buffered here as long as it is short."""
        self._child: LongStatementScanner | None = None
        """This nested scanner shortens the current literal if that literal is a statement."""

    @property
    def several(self) -> bool:
        """Return whether the SQL has several statements or an executable comment, which may hide some."""
        return self._statements > 1 or self._executable

    def forget(self) -> str:
        """Return the output so far, and from now on track only what `several` needs."""
        kept = "".join(self._out)
        self._out.clear()
        self._first = self._joined = 0
        self._forgets = True
        self._look = math.inf
        return kept

    def feed(self, text: str) -> None:
        """Scan the next chunk of SQL."""
        for _ in self.feeding(text):
            pass

    def feeding(self, text: str) -> Iterator[None]:
        """Scan the next chunk of SQL, and yield whenever other work should get a turn."""
        text, self._rest = self._rest + text, ""
        while self._size >= self._look and not self._inside:
            text = self._without_rest() + text
        end = len(text)
        if self._depth and not self._verbatim:
            # Up to the first backslash, the SQL reads the same with and without backslash escapes.
            backslash = text.find("\\")
            end = end if backslash < 0 else backslash
        yield from self._read(text[:end] if end < len(text) else text)
        self._join_pieces()
        if end < len(text):
            self._keep_all()
            self._emit(self._rest + text[end:])
            self._rest = ""

    def finish(self) -> str:
        """Return the shortened SQL after the last chunk; an unclosed quote or comment stays unclosed."""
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

    def _join_pieces(self) -> None:
        """Join the output of a chunk, since each piece takes fifty bytes besides its characters."""
        out, joined = self._out, self._joined
        if len(out) - joined > _STEPS_A_TURN:
            first = max(joined, self._first)
            out[joined:] = "".join(out[joined:first]), "".join(out[first:])
            self._first = min(self._first, joined + 1)
        self._joined = len(out)

    def _read(self, text: str) -> Iterator[None]:
        position, is_tried, steps = 0, False, 0
        while position < len(text):
            steps += 1
            if not steps % _STEPS_A_TURN:
                yield
            if self._verbatim:
                self._emit(text[position:])
                return
            if self._inside:
                position = self._to_end(text, position)
            elif self._dropping and not is_tried:
                # This is tried once per chunk, since it scans the whole rest of the chunk.
                position, is_tried = past_values(text, position, self._mode), True
            else:
                position = self._outside(text, position)

    def _outside(self, text: str, position: int) -> int:
        """Scan SQL outside quotes and comments, and return the position at which to continue."""
        if self._begins:
            found = _FIRST_WORD.match(text, position)
            assert found is not None
            word, position = found[1], found.end()
            if position == len(text) and word != "(" and len(word) < _MAX_NAME:
                self._rest = word
                return position
            if word:
                self._begin(word)
                return self._past_settings(text, position) if word.upper() == "SET" else position
        if self._dropping:
            verbs = self._verbs if self._statements > 1 else frozenset()
            found = meaningless(self._mode, verbs, self._seen).match(text, position)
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
        """Start a new statement with its first word."""
        self._emit(word)
        word = word.upper()
        if self._statements == 1:
            self.first_word = word
        self._follow(word)
        if self._dropping and word not in ("LOAD", "CALL"):
            self._verbs |= {word}

    def _follow(self, verb: str) -> None:
        """Choose how much of the SQL after a verb is kept."""
        self._dropping = verb in _ROW_WORDS
        self._look = _POLL_CHARACTERS if verb in QUERY_WORDS and not self._forgets else math.inf

    def _past_settings(self, text: str, position: int) -> int:
        """Keep the settings and the verb of a SET STATEMENT, if one is here, and return the next position."""
        found = _SETTINGS.match(text, position)
        if found is None or (verb := found[1].upper()) not in _ROW_WORDS | QUERY_WORDS:
            return position
        self._emit(found.group())
        self._first, self._size = len(self._out), 0
        self._emit(found[1])
        self._follow(verb)
        return found.end(1)

    def _name(self, text: str, position: int) -> int:
        """Handle a significant or truncated token in dropped SQL, and return the next position."""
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
        if name.lower() in PHRASES:
            is_cut = _CUT_SEQUEL.match(text, end)
            if is_cut and len(text) - end < _MAX_NAME:
                self._rest = text[position:]
                return len(text)
            if is_cut or (sequel := _SEQUEL.match(text, end)) is None:
                self._resume()
                return position
            name += "()" if sequel[1] else "(_)" if sequel[2] else f" {sequel[3] or '_'}"
            if name.upper() in ("IGNORE _", "DUPLICATE KEY"):
                self._seen |= {found.group().lower()}
        may_be_called = name.lower() in COUNTS and not _NO_CALL.match(text, end)
        if name in _ALONE or name[0] in '"`' or name.lower() in SYSTEM_SCHEMAS or may_be_called:
            # The meaning of this token depends on what follows.
            self._resume()
            return position
        if name not in self._names:
            self._names.add(name)
            self._keep(_LEFT_OUT + name)
        return end

    def _resume(self) -> None:
        """Stop dropping SQL for the rest of the current statement."""
        if self._dropping:
            self._dropping = False
            self._emit(_LEFT_OUT)

    def _without_rest(self) -> str:
        """Remove the output beyond a query's token limit, and return it to be scanned again and dropped."""
        kept = "".join(self._out[self._first :])
        found = more_terms(self._mode, MAX_QUERY_TOKENS).match(kept)
        if found is None:
            self._look *= 2
            return ""
        self._out[self._first :] = [found.group()]
        self._joined = len(self._out)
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
        simple = None if self._depth else _SIMPLE_EXECUTABLE.match(text, position)
        if simple is not None:
            if not _OPTIONS.fullmatch(simple.group()):
                self._look = math.inf
                self._resume()
            elif self._dropping:
                self._keep(_LEFT_OUT + simple.group() + _LEFT_OUT)
            self._emit(simple.group())
            return simple.end()
        if not self._depth and left < _FAR_CHARACTERS and "*/" not in text[position:]:
            self._rest = text[position:]
            return len(text)
        self._keep_all()
        return position

    def _comment(self, closing: str) -> None:
        self._inside = closing
        # A space instead would turn two preceding dashes into a comment.
        self._emit(_EMPTY_COMMENT)

    def _to_end(self, text: str, position: int) -> int:
        """Scan SQL inside quotes or a comment, and return the position at which to continue."""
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
            # The chunk ends in a backslash, or in a quote that the next chunk may double.
            self._rest = text[position:]
            return len(text)
        self._close()
        return position + 1

    def _literal(self, content: str) -> None:
        """Take the next piece of a literal's content, with its escapes unresolved."""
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
        """Return whether the current literal is the statement of a PREPARE or EXECUTE IMMEDIATE."""
        if self._inside == "`" or self._dropping:
            return False
        if self._executable:
            return True  # an executable comment may hide the preceding words
        tail, number = "", len(self._out)
        while number and len(tail) < 100:
            number -= 1
            tail = _BLANKS.sub(" ", self._out[number][-PIECE_BYTES:] + tail)
        return _BEFORE_STATEMENT.search(tail) is not None

    def _close(self) -> None:
        """Write the current literal to the output after its closing quote."""
        quote, child, held = self._inside, self._child, self._held
        self._inside, self._child, self._held = "", None, None
        if child is not None:
            held = self._shortened(child, quote)
        self._emit(quote + (_PLACEHOLDER if held is None else held) + quote)

    def _shortened(self, child: LongStatementScanner, quote: str) -> str:
        """Return a nested scanner's output so far, escaped for use between these quotes."""
        content = child.finish()
        if self._mode.backslash_escapes:
            content = content.replace("\\", "\\\\")
        return content.replace(quote, quote * 2)

    def _keep_all(self) -> None:
        """Keep all remaining SQL verbatim, including the rest of an open literal or comment."""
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
                held = self._shortened(child, self._inside)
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
