"""Digests divide generated SQL into names and values as the Performance Schema of a plain MariaDB does."""

import contextlib
import random
import re

import pymysql
import pytest

from tests.support.mariadb import ScratchMariaDB
from wolfscale.mysql.lexer import LexerMode
from wolfscale.mysql.names import ascii_upper
from wolfscale.proxy.rules.digest import Digests

pytestmark = pytest.mark.mariadb

SYNTAX_ERROR, INVALID_CHARACTER = 1064, 1300
NOT_FOR_CLIENTS = "('ucs2', 'utf16', 'utf16le', 'utf32')"
NUMBER_PIECES = [*"0011579eeEExbXaF_$... *é", "0x", "0b", "t.", "`q`.", "e+", "e-", "1.", "1e5", "/**/"]


@pytest.fixture(scope="module")
def server():
    consumers = [
        f"--performance-schema-consumer-events-statements-{name}=ON" for name in ("current", "history")
    ]
    with ScratchMariaDB(arguments=["--performance-schema=ON", *consumers]) as server:
        server.execute(
            "UPDATE performance_schema.setup_instruments SET enabled = 'YES' WHERE name LIKE 'stat%'"
        )
        yield server


@contextlib.contextmanager
def oracle(server, character_set):
    """Yield a function that returns the server's digest text of some SQL, or None if the SQL is invalid."""
    with server.pymysql(use_unicode=False, conv={}) as client, client.cursor() as cursor:
        cursor.execute(
            "SELECT thread_id FROM performance_schema.threads WHERE processlist_id = CONNECTION_ID()"
        )
        newest = (
            "SELECT digest_text FROM performance_schema.events_statements_history "
            f"WHERE thread_id = {int(cursor.fetchone()[0])} ORDER BY event_id DESC LIMIT 1"
        )
        cursor.execute(f"SET character_set_client = {character_set}")

        def digest_of(sql):
            try:
                cursor.execute(sql)
            except pymysql.DatabaseError as error:
                if error.args[0] in (SYNTAX_ERROR, INVALID_CHARACTER):
                    return None
            cursor.execute(newest)
            (text,) = cursor.fetchone()
            return text and text.decode(errors="replace")

        yield digest_of


def parts(text):
    """Return the names, values and points of a digest text, without the signs, which a value may include."""
    found = re.findall(r"`([^`]*)`|([?.*]|[^ `?.*+-]+)", text)
    # The server spells a keyword in upper case.
    return [ascii_upper(quoted or other) for quoted, other in found]


def test_digits_are_a_name_or_a_value_as_on_the_server(server):
    rng, digests, by_key, valid = random.Random(1), Digests(LexerMode()), {}, 0
    with oracle(server, "utf8mb4") as digest_of:
        for _ in range(6000):
            term = "".join(rng.choices(NUMBER_PIECES, k=rng.randint(1, 5)))
            sql = rng.choice(["SELECT {}", "SELECT {} FROM d.t", "SELECT * FROM {}"]).format(term).encode()
            if (text := digest_of(sql)) is None:
                continue
            valid += 1
            # An executable comment leaves the SQL to the lexer alone.
            for spelling in (sql, b"/*!*/" + sql):
                assert parts(digests.describe(spelling).text) == parts(text), spelling
            other, expected = by_key.setdefault(digests.digest(sql), (sql, parts(text)))
            assert expected == parts(text), f"{sql!r} and {other!r} share a classification"
    assert valid > 2000


def test_user_variables_that_differ_in_digits_share_no_classification(server):
    names = ["1", "2", "1.5", "1.6", "a.1", "a.2", "a..1", "a..2", ".1", ".2", "1e5", "0x1", "0x2"]
    assigned = [f"SET @{name} = {number}" for number, name in enumerate(names)]
    read = "SELECT " + ", ".join(f"@{name}" for name in names)
    assert server.execute(*assigned, read) == (tuple(range(len(names))),)
    assert len({Digests(LexerMode()).digest(sql.encode()) for sql in assigned}) == len(names)


def character_sets(server):
    return server.execute(
        "SELECT character_set_name, maxlen FROM information_schema.character_sets "
        f"WHERE character_set_name NOT IN {NOT_FOR_CLIENTS} ORDER BY 1"
    )


def shown(sql, character_set):
    return Digests(LexerMode()).describe(sql, character_set).shown(character_set.encode()).text


def test_names_in_every_character_set_are_those_of_the_server(server):
    rng, compared = random.Random(2), set()
    for name, length in character_sets(server):
        characters = [bytes([byte]) for byte in range(0x80, 0x100)]
        if length > 1:
            seconds = [*b"\\`@", *rng.sample(range(0x41, 0xFF), 4)]
            characters += [first + bytes([second]) for first in characters[::3] for second in seconds]
        if name.startswith("utf8"):
            characters = [letter.encode() for letter in "öя表"]
        with oracle(server, name) as digest_of:
            for character in characters:
                for sql in (b"SELECT 2a%bz * 7", b"SELECT `%b` * '7'"):
                    text = digest_of(sql % character)
                    # Python and MariaDB differ in some signs, and in the characters that vendors have added.
                    if text and not text.isascii() and parts(text)[1].removeprefix("2").isalpha():
                        ours = shown(sql % character, name)
                        assert parts(ours) == parts(text) or (length > 1 and "\ufffd" in ours), (
                            name,
                            character,
                        )
                        compared |= {name} if parts(ours) == parts(text) else set()
    assert {name for name, _ in character_sets(server)} - compared <= {"ascii", "binary", "swe7"}


def test_no_value_survives_in_any_character_set(server):
    rng = random.Random(3)
    for name, length in character_sets(server):
        high = [bytes([byte]) for byte in range(0x80, 0x100)]
        spellings = [b"SELECT a =%b777", b"SELECT a --%b secret's\n, 'secret' -- '"]
        statements = [spelling % byte for spelling in spellings for byte in high]
        for _ in range(600 if length > 1 else 20):
            pieces = [rng.choice([rng.choice(high), b"\\"]) for _ in range(rng.randint(1, 4))]
            ends = [
                b"SELECT '%b', 'secret', 777 -- '",
                b"SELECT '%b' secret', 777 -- '",
                b"SELECT `%b`, '`secret' -- `'",
            ]
            statements.append(rng.choice(ends) % b"".join(pieces))
        valid = 0
        with oracle(server, name) as digest_of:
            for sql in statements:
                if (text := digest_of(sql)) is not None and not re.search("secret|7", text):
                    valid += 1
                    assert not re.search("secret|777", shown(sql, name)), (name, sql)
        assert valid, name
