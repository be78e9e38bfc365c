"""A multi-statement query is split only where the lexer has a semicolon."""

from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.lexer import LexerMode, tokenize
from wolfscale.proxy.sql.splitting import statement_texts

PIECES = (*";'\"`\\#\n-/* ", "; SELECT ", "; DO 1", "-- ", "/*", "*/", "/*!", "/*!999999 ", "';'", "\xe4")


@given(st.lists(st.sampled_from(PIECES), max_size=20), st.booleans(), st.booleans())
def test_texts_have_the_tokens_of_their_query(pieces: list[str], escapes: bool, ansi: bool) -> None:
    mode, sql = LexerMode(escapes, ansi), f"SELECT {''.join(pieces)}; DO 2"
    texts = [text.decode("latin-1") for text in statement_texts(sql.encode("latin-1"), mode)]
    assert ";".join(texts) == sql
    words = [[token.word for token in tokenize(text, mode).tokens] for text in texts]
    assert not any(";" in each for each in words[:-1])
    joined = [word for each in words for word in (*each, ";")]
    assert joined[:-1] == [token.word for token in tokenize(sql, mode).tokens]


def test_quotes_comments_and_blocks_keep_their_semicolons() -> None:
    texts = [
        b"DO '\\';', `;` -- ;\n",
        b" /*;*/ DO 1-1/1",
        b"/*!40101 DO 1 */",
        b"IF 1 THEN DO 1; END IF; DO 2",
    ]
    assert statement_texts(b";".join(texts) + b"; ", LexerMode()) == texts
