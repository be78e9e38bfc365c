"""A notice fits the links between nodes, whatever its texts are."""

import pytest

from wolfscale.node.peers.mailboxes import MAX_NOTICE_BYTES
from wolfscale.replication.members.notice import HostNotice, MemberNotice, decode_notice, encode_notice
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
