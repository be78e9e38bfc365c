import contextlib
import ipaddress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.proxy.binary_header import build_v2
from wolfscale.mysql.errors import LocalProtocolError, RemoteProtocolError
from wolfscale.mysql.proxy_protocol import SIGNATURE_V2, Header, build_local, build_v1, parse_header

SOURCES = st.tuples(
    (st.ip_addresses(v=4) | st.ip_addresses(network="2000::/3")).map(str), st.integers(0, 0xFFFF)
)
BUILDERS = st.sampled_from([build_v1, build_v2])


@pytest.mark.parametrize(
    ("source", "destination", "header"),
    [
        (("10.0.0.5", 40000), ("10.0.0.1", 3306), b"PROXY TCP4 10.0.0.5 10.0.0.1 40000 3306\r\n"),
        (("10.0.0.5", 40000), None, b"PROXY TCP4 10.0.0.5 0.0.0.0 40000 0\r\n"),
        (("fe80::1%eth0", 1), ("::1", 2), b"PROXY TCP6 fe80::1 ::1 1 2\r\n"),
        (("::ffff:10.0.0.5", 1), ("10.0.0.1", 2), b"PROXY TCP4 10.0.0.5 10.0.0.1 1 2\r\n"),
        (("10.0.0.5", 1), ("::1", 2), b"PROXY TCP4 10.0.0.5 0.0.0.0 1 2\r\n"),
    ],
)
def test_text_header(source: tuple[str, int], destination: tuple[str, int] | None, header: bytes) -> None:
    assert build_v1(source, destination) == header


def test_header_for_oneself_names_nobody() -> None:
    assert build_local() == b"PROXY UNKNOWN\r\n"


@pytest.mark.parametrize("source", [("localhost", 1), ("", 1), ("10.0.0.5", 70000), ("1.2.3.4\r\n", 1)])
def test_header_of_no_address_is_our_mistake(source: tuple[str, int]) -> None:
    with pytest.raises(LocalProtocolError):
        build_v1(source)


@given(BUILDERS, SOURCES, st.binary(max_size=300))
def test_header_is_parsed_once_it_is_whole(build, source: tuple[str, int], login: bytes) -> None:
    header = build(source)
    assert not any(parse_header(header[:length]) for length in range(len(header)))
    assert parse_header(header + login) == Header(length=len(header), source=source)


@given(BUILDERS, SOURCES, st.lists(st.tuples(st.integers(0, 60), st.integers(0, 2), st.binary(max_size=3))))
def test_damaged_header_is_refused_or_gives_an_address(build, source: tuple[str, int], edits: list) -> None:
    data = bytearray(build(source))
    for place, length, replacement in edits:
        data[place : place + length] = replacement
    data += bytes(0x10010)
    with contextlib.suppress(RemoteProtocolError):
        header = parse_header(data)
        assert header is not None
        assert parse_header(data[: header.length]) == header
        if header.source is not None:
            assert build_v1(header.source).split()[2].decode() == str(ipaddress.ip_address(header.source[0]))


@pytest.mark.parametrize(
    "header",
    [
        b"PROXY UNKNOWN ::1 ::1 1 2\r\n",
        SIGNATURE_V2 + b"\x20\x11\x00\x0c" + bytes(range(12)),
        SIGNATURE_V2 + b"\x21\x00\x00\x00",
        SIGNATURE_V2 + b"\x21\x31\x00\xd8" + bytes(216),
    ],
    ids=["unknown", "local", "unspecified", "unix socket"],
)
def test_header_without_a_tcp_client_claims_no_address(header: bytes) -> None:
    assert parse_header(header) == Header(length=len(header), source=None)


@pytest.mark.parametrize(
    "header",
    [
        b"PROXY TCP4 ::1 ::1 1 2\r\n",
        b"PROXY TCP4 localhost 10.0.0.1 1 2\r\n",
        b"PROXY TCP6 fe80::1%eth0 ::1 1 2\r\n",
        b"PROXY TCP4 10.0.0.5 10.0.0.1 65536 2\r\n",
        b"PROXY UNKNOWN " + b"x" * 300,
        SIGNATURE_V2 + b"\x11\x11\x00\x0c" + bytes(12),
        SIGNATURE_V2 + b"\x21\x12\x00\x0c" + bytes(12),
        SIGNATURE_V2 + b"\x21\x21\x00\x0c" + bytes(36),
    ],
)
def test_malformed_header_is_refused(header: bytes) -> None:
    with pytest.raises(RemoteProtocolError, match="Failed to parse proxy header"):
        parse_header(header)
