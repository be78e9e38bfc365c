"""A response's checksum depends on its content, and not on its chunks or its status."""

import pytest

from tests.support.proxy.raw_client import MODERN_CLIENT, OLD_CLIENT
from wolfscale.mysql.framing import packet
from wolfscale.mysql.mimic import build_text_result
from wolfscale.mysql.results import Column
from wolfscale.proxy.state.response_checksum import ResponseChecksum, Summary


def summary(values: list[bytes], capabilities: int, *, status: int = 1, chunk: int = 1 << 20) -> Summary:
    columns = [Column(name=b"v"), Column(name=b"id", flags=512)]
    payloads = build_text_result(columns, [[value, b"7"] for value in values], capabilities, status=status)
    data = b"".join(packet(payload, number & 0xFF) for number, payload in enumerate(payloads, 1))
    checksum = ResponseChecksum(capabilities)
    for start in range(0, len(data), chunk):
        checksum.feed(data[start : start + chunk])
    return checksum.summary(writes=True, binary=False)


@pytest.mark.parametrize("capabilities", [MODERN_CLIENT, OLD_CLIENT])
@pytest.mark.parametrize("rows", [0, 1, 400])
def test_checksum_in_any_chunks_and_status_shows_only_changed_rows(capabilities: int, rows: int) -> None:
    values = [b"\xfe" * 100] * rows
    expected = summary(values, capabilities)
    assert expected.insert_id == (7 if rows else 0)
    for chunk in (1, 7, 20_000):
        assert summary(values, capabilities, status=0x2023, chunk=chunk) == expected
    for changed in ([b"x" * 100, *values[1:]], [*values[:-1], b"x" * 100]):
        assert summary(changed, capabilities).checksum != expected.checksum
