from types import SimpleNamespace

import msgspec
import pytest

from wolfscale.replication.members.cluster import all_accept_compressed
from wolfscale.replication.members.notice import MemberNotice, decode_notice

ACCEPTS = SimpleNamespace(notice=MemberNotice(accepts_compressed=True))
DECLINES = SimpleNamespace(notice=MemberNotice(accepts_compressed=False))
OLD = SimpleNamespace(notice=decode_notice(msgspec.msgpack.encode({"term": 1})))


@pytest.mark.parametrize(
    ("own", "heard", "expected"),
    [
        (ACCEPTS, [ACCEPTS, ACCEPTS], True),
        (ACCEPTS, [ACCEPTS], False),
        (ACCEPTS, [ACCEPTS, OLD], False),
        (ACCEPTS, [DECLINES, ACCEPTS], False),
        (DECLINES, [ACCEPTS, ACCEPTS], False),
    ],
)
def test_fragments_are_compressed_only_if_every_member_says_so(own, heard, expected) -> None:
    cluster = SimpleNamespace(own=own, peers=lambda: heard, members_elsewhere=2)
    assert all_accept_compressed(cluster) == expected
