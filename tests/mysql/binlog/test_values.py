"""Any bytes give a row, a single literal or a `BinlogError`; tests/end_to_end/undo checks the values."""

import re
from contextlib import suppress

from hypothesis import given
from hypothesis import strategies as st

from wolfscale.mysql.binlog.errors import BinlogError
from wolfscale.mysql.binlog.header import EventType, build_event
from wolfscale.mysql.binlog.rows import build_image, row_values, table_of
from wolfscale.mysql.binlog.values import literal_format
from wolfscale.mysql.catalog import TableColumn

TYPES = {
    "int": (3, b""),
    "float": (4, b"\4"),
    "double": (5, b"\10"),
    "date": (10, b""),
    "year": (13, b""),
    "timestamp": (17, b"\6"),
    "datetime": (18, b"\1"),
    "time": (19, b"\3"),
    "decimal": (246, b"\24\12"),
    "set": (254, b"\xf8\10"),
    "uuid": (254, b"\xfe\20"),
    "tinyblob COMPRESSED": (140, b"\1"),
}


def _event(kind, body):
    return build_event(kind, bytes(8) + body, server_id=1)


def _table(name):
    number, metadata = TYPES[name]
    return table_of(_event(EventType.TABLE_MAP, b"\1d\0\1t\0\1" + bytes([number, len(metadata)]) + metadata))


@given(st.sampled_from(list(TYPES)), st.binary(min_size=10, max_size=40))
def test_any_value_survives_an_image_and_becomes_one_literal(name, noise):
    table = _table(name)
    value = noise[: table.lengths[0].fixed_bytes or None]
    event = _event(EventType.WRITE_ROWS, b"\1\1" + build_image(table, [0], (value,)))
    assert row_values(table, event) == ({0}, [(None, (value,))])
    column = TableColumn("c", name.split()[0], name, "", "", "", 0, 0, False, True, True)
    with suppress(BinlogError):
        assert re.fullmatch(r"-?\d+|x?'[-+\w.: ]*'", literal_format(column, table.metadata[0])(value))


@given(st.sampled_from(list(TYPES)), st.binary(max_size=60))
def test_noise_gives_rows_or_a_binlog_error(name, noise):
    with suppress(BinlogError):
        _, rows = row_values(_table(name), _event(EventType.UPDATE_ROWS, b"\1\1\1" + noise))
        assert 2 * len(rows) <= len(noise)
    with suppress(BinlogError):
        assert len(table_of(_event(EventType.TABLE_MAP, noise)).types) < len(noise)
