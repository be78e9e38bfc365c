"""The codec of a client's names is that of its collation's character set in MariaDB."""

import pytest

from tests.support.mariadb import ScratchMariaDB
from wolfscale.mysql.character_sets import codec_of_collation, default_collation

_NOT_IN_PYTHON = "('dec8', 'swe7', 'armscii8', 'geostd8', 'keybcs2')"
_NO_LETTERS = "('ascii', 'binary')"
_NOT_FOR_CLIENTS = "('ucs2', 'utf16', 'utf16le', 'utf32')"


@pytest.mark.parametrize(
    ("collation", "codec"), [(8, "cp1252"), (1032, "cp1252"), (33, "utf-8"), (45, "utf-8"), (2304, "utf-8")]
)
def test_codec_of_a_collation(collation: int, codec: str) -> None:
    assert codec_of_collation(collation) == codec


@pytest.mark.mariadb
def test_letter_of_any_character_set_is_the_one_that_mariadb_reads() -> None:
    with ScratchMariaDB() as server:
        collations = server.execute(
            "SELECT id, character_set_name, is_default FROM information_schema.collations "
            "WHERE (id < 256 OR id BETWEEN 1024 AND 1279) AND "
            f"character_set_name NOT IN {_NOT_IN_PYTHON} AND character_set_name NOT IN {_NO_LETTERS} AND "
            f"character_set_name NOT IN {_NOT_FOR_CLIENTS}"
        )
        letters = {number: _letter(codec_of_collation(number)) for number, _, _ in collations}
        sent = {number: letter.encode(codec_of_collation(number)).hex() for number, letter in letters.items()}
        selects = [
            f"SELECT {number}, CONVERT(_{name} x'{sent[number]}' USING utf8mb4)"
            for number, name, _ in collations
        ]
        assert dict(server.execute(" UNION ALL ".join(selects))) == letters
        defaults = {name: number for number, name, is_default in collations if is_default}
        assert {name: default_collation(name) for name in defaults} == defaults


def _letter(codec: str) -> str:
    """One beyond ASCII that the character set has."""
    for letter in "éжąşλאกي名":
        if letter.encode(codec, "ignore"):
            return letter
    raise AssertionError(codec)
