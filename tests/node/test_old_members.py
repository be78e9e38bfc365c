"""A member whose release is too old gets no entries, and goes on once it has been upgraded."""

from types import SimpleNamespace

import msgspec
import pytest

from tests.node.node_cluster import cluster, committed_everywhere, propose
from tests.support.waiting import until
from wolfscale.node.peers import old_members
from wolfscale.node.peers.old_members import TOO_OLD, is_too_old
from wolfscale.replication.members.notice import HostNotice, MemberNotice, encode_notice


def notice_of(version):
    return encode_notice(MemberNotice(host=HostNotice(version=version)))


@pytest.mark.parametrize(
    ("notice", "expected"),
    [(notice_of("0.6.0"), True), (notice_of("0.7.0"), False), (notice_of("0.60.0"), False), (b"\xc1", False)],
)
def test_only_the_notice_of_release_0_6_is_too_old(notice, expected):
    assert is_too_old(notice) is expected


@pytest.mark.parametrize(("version", "takes_hurry"), [("0.5.0", False), ("0.6.0", True)])
async def test_old_member_gets_no_entries_until_it_is_upgraded(tmp_path, monkeypatch, version, takes_hurry):
    monkeypatch.setattr(old_members, "REFUSED_SECONDS", 1.0)
    fields = {"takes_hurry": takes_hurry, "takes_quiet_ms": False}

    def be_older(node):
        def open_stream(address, kind, header, **options):
            header = msgspec.msgpack.encode(msgspec.msgpack.decode(header) | fields)
            return node.dialer.open_nonblocking_stream(address, kind, header, **options)

        node._links._dialer = SimpleNamespace(open_nonblocking_stream=open_stream)
        node.publish(notice_of(version))

    async with cluster(tmp_path) as nodes:
        *others, old = await nodes.grow(3)
        await old.stop()
        old = await nodes.start("node-3", prepare=be_older)
        await until(lambda: all(each.node.old_members.running() == [old.node.id] for each in others))
        await until(lambda: any(TOO_OLD in (link.error or "") for link in old.node.status().links))
        index = await propose(await nodes.leader(among=others), b"1")
        await committed_everywhere(others, index)
        assert old.node.log.commit_index < index

        fields["takes_hurry"] = True
        old.node.publish(notice_of("0.7.0"))
        await committed_everywhere([old], index)
        await until(lambda: not any(each.node.old_members.running() for each in others))
