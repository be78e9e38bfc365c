"""Each name is encoded as a real server encodes it."""

import pytest

from tests.support.mariadb import ScratchMariaDB
from wolfscale.mysql.literals import identifier
from wolfscale.replication.mariadb.definition_files import file_name, read_file

pytestmark = pytest.mark.mariadb

ENCODED = (
    "SELECT seq, BINARY CONVERT(CONVERT(CHAR(seq USING utf32) USING utf8mb3) USING filename) "
    "FROM mysql.seq_1_to_66000 WHERE seq NOT BETWEEN 0xD800 AND 0xDFFF"
)
NAMES = ("bücher", "Заказы", "表", "a-b.c/d", "con", "LPT9", "com0", "con.x", "nul@", "clock$", "ⓐＡ", "İı")


def test_file_name_of_every_character_and_of_special_names_is_the_servers():
    with ScratchMariaDB() as server:
        for number, encoded in server.execute(ENCODED):
            assert file_name(chr(number)) == encoded.decode(), hex(number)
        for name in NAMES:
            quoted, encoded = identifier(name), file_name(name)
            server.execute(f"CREATE DATABASE {quoted}", f"CREATE TABLE {quoted}.{quoted} (a INT)")
            assert read_file(server.data_directory, f"{encoded}/{encoded}.frm"), name
