"""A cursor reads keywords, names, parentheses and lists from the tokens of SQL (pure).

It only moves forward, and copies no token that it passes. It accepts any tokens, since SQL is read before
MariaDB has checked its syntax.
"""

from collections.abc import Container, Iterator, Sequence

from wolfscale.mysql.lexer import Token, TokenKind

NAME_KINDS = (TokenKind.WORD, TokenKind.QUOTED)
"""Tokens of these kinds can be identifiers."""
LENIENT_KINDS = (*NAME_KINDS, TokenKind.STRING, TokenKind.NUMBER)
"""The server may take these tokens for identifiers too, such as "t" in another sql_mode."""


class Cursor:
    """A cursor is a place in a sequence of tokens.

    Attributes:
        at: the index of the next token.
    """

    __slots__ = ("_tokens", "at")

    def __init__(self, tokens: Sequence[Token], at: int = 0) -> None:
        self._tokens = tokens
        self.at = at

    @property
    def is_at_end(self) -> bool:
        """Return whether all tokens have been read."""
        return self.at >= len(self._tokens)

    def word(self, ahead: int = 0) -> str:
        """Return the `Token.word` of the next token or of a later one, or "" beyond the end."""
        at = self.at + ahead
        return self._tokens[at].word if at < len(self._tokens) else ""

    def rest(self) -> Sequence[Token]:
        """Return the tokens that have not been read."""
        return self._tokens[self.at :]

    def sees(self, *words: str) -> bool:
        """Return whether these words or symbols come next."""
        tokens, at = self._tokens, self.at
        for word in words:
            if at >= len(tokens) or tokens[at].word != word:
                return False
            at += 1
        return True

    def accept(self, *words: str) -> bool:
        """Pass these words or symbols if all of them come next, and return whether they did."""
        if found := self.sees(*words):
            self.at += len(words)
        return found

    def skip(self, words: Container[str]) -> None:
        """Pass any number of these words, in any order."""
        while not self.is_at_end and self.word() in words:
            self.at += 1

    def seek(self, *words: str) -> bool:
        """Move to the first of these words, also within parentheses; return False at the end instead."""
        tokens = self._tokens
        for at in range(self.at, len(tokens)):
            if tokens[at].word in words:
                self.at = at
                return True
        self.at = max(self.at, len(tokens))
        return False

    def name[S](self, schema: S, kinds: Container[TokenKind] = NAME_KINDS) -> tuple[str | S, str] | None:
        """Pass `schema.name` or `name` and return its two parts, or return None if no name comes next.

        Args:
            schema: the schema of a name that has none.
            kinds: the kinds of tokens that count as a part.
        """
        tokens, at = self._tokens, self.at
        if at >= len(tokens) or tokens[at].kind not in kinds:
            return None
        if at + 2 < len(tokens) and tokens[at + 1].word == "." and tokens[at + 2].kind in kinds:
            self.at += 3
            return tokens[at].value, tokens[at + 2].value
        self.at += 1
        return schema, tokens[at].value

    def names(self, schema: str) -> Iterator[tuple[str, str]]:
        """Pass and yield names as long as commas separate them."""
        while name := self.name(schema):
            yield name
            if not self.accept(","):
                break

    def outside(self) -> Iterator[Token]:
        """Move to each token outside parentheses and yield it; the outermost parentheses are among them.

        The tokens may begin within parentheses. So one that closes without having opened is yielded too, and
        the next that opens only leads back to the first level.
        """
        tokens, depth = self._tokens, 0
        for at in range(self.at, len(tokens)):
            token = tokens[at]
            word = token.word
            depth -= word == ")"
            if depth <= 0:
                self.at = at
                yield token
            depth += word == "("
        self.at = max(self.at, len(tokens))

    def until(self, *words: str) -> Sequence[Token]:
        """Pass and return the tokens before the first of these words outside parentheses, or all of them."""
        start = self.at
        for token in self.outside():
            if token.word in words:
                break
        return self._tokens[start : self.at]

    def group(self) -> Sequence[Token] | None:
        """Pass a pair of parentheses and return what is inside, or return None if none opens next.

        A parenthesis that is not closed takes all the rest.
        """
        if not self.sees("("):
            return None
        inside = self.until(")")[1:]
        self.accept(")")
        return inside

    def items(self, separator: str = ",") -> Iterator[Sequence[Token]]:
        """Pass the rest, and yield its parts between the separators outside parentheses, even if empty."""
        start = self.at
        for token in self.outside():
            if token.word == separator:
                yield self._tokens[start : self.at]
                start = self.at + 1
        yield self._tokens[start:]


def between_semicolons(tokens: Sequence[Token]) -> Iterator[Sequence[Token]]:
    """Yield the parts between semicolons that are not empty; a parenthesis hides no semicolon."""
    start = 0
    for end in (*(at for at, token in enumerate(tokens) if token.word == ";"), len(tokens)):
        if start < end:
            yield tokens[start:end]
        start = end + 1
