"""A notice fits the links between nodes whatever its texts are, and other releases can read it."""

import os
import subprocess
import sys

import msgspec
import pytest

from tests.support.releases import RELEASED, source_of
from wolfscale.node.peers.mailboxes import MAX_NOTICE_BYTES
from wolfscale.replication.members.notice import HostNotice, MemberNotice, decode_notice, encode_notice
from wolfscale.replication.members.orders import Orders, decode_orders
from wolfscale.replication.members.steps import DatabaseState


@pytest.mark.parametrize("character", ["x", "👍", "\udcff"], ids=["ascii", "four bytes", "not UTF-8"])
@pytest.mark.parametrize("length", [1, 13_000, 1_000_000])
def test_notice_with_any_texts_fits_and_keeps_the_rest(character: str, length: int) -> None:
    text = "failed: " + character * length
    host = HostNotice(log_problem=text, certificate_file=text)
    data = encode_notice(
        MemberNotice(
            state=DatabaseState.CLONING, reason=text, time_zone=text, api_url=text, host=host, term=7
        )
    )
    assert len(data) <= MAX_NOTICE_BYTES
    notice = decode_notice(data)
    assert (notice.state, notice.term, notice.reason[:8]) == (DatabaseState.CLONING, 7, "failed: ")


def test_orders_hold_although_another_field_cannot_be_read() -> None:
    data = msgspec.msgpack.encode({"writable": True, "term": 7, "closed": ["shop"], "pace": "new"})
    assert "cannot be read" in decode_notice(data).reason
    assert decode_orders(data) == Orders(writable=True, term=7, closed=("shop",))
    assert not decode_orders(msgspec.msgpack.encode({"writable": True, "closed": 1})).writable


def test_notice_passes_through_the_last_release_unchanged() -> None:
    echo = (
        "import sys; from wolfscale.replication.members.notice import decode_notice, encode_notice; "
        "sys.stdout.buffer.write(encode_notice(decode_notice(sys.stdin.buffer.read())))"
    )
    notice = MemberNotice(writable=True, term=7, closed=("shop",), priority=3, time_zone="UTC")
    echoed = subprocess.run(
        [sys.executable, "-c", echo],
        input=encode_notice(notice),
        env=os.environ | {"PYTHONPATH": str(source_of(RELEASED[-1]))},
        capture_output=True,
        check=True,
    ).stdout
    assert msgspec.msgpack.decode(echoed).keys() <= set(MemberNotice.__struct_fields__)
    assert decode_notice(echoed) == notice
    assert decode_orders(echoed) == Orders(writable=True, term=7, closed=("shop",))
