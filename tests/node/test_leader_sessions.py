"""A proxy's stream to the leader's MariaDB: with what is committed, or without from an older leader."""

from pathlib import Path

import trio
from hypothesis import given
from hypothesis import strategies as st

from tests.node.node_cluster import SECRET, cluster
from wolfscale.cluster.links.leader_session import open_leader_session
from wolfscale.node import Dialer
from wolfscale.node.peers.tls import Credentials
from wolfscale.proxy.cluster.confirmed_socket import Confirmer, Heads, heads_of
from wolfscale.proxy.cluster.progress import Progress
from wolfscale.proxy.cluster.view import View


@given(
    parts=st.lists(st.tuples(st.binary(min_size=1), st.integers(0, (1 << 64) - 1)), min_size=1),
    sizes=st.lists(st.integers(1, 40), min_size=1),
)
def test_heads_are_taken_out_wherever_the_stream_is_cut(
    parts: list[tuple[bytes, int]], sizes: list[int]
) -> None:
    progress, sent = Progress(), b""
    confirmer = Confirmer(progress, 1, versions=True)
    for data, sequence in parts:
        progress.note(term=1, committed=sequence, applied=0)
        progress.note_redefined(len(data))
        if sequence % 2:
            progress.next_definitions_version()
        sent += confirmer.confirm(data)
    heads, taken = Heads(), b""
    while sent:
        for size in sizes:
            taken += heads.feed(sent[:size])
            sent = sent[size:]
    assert taken == b"".join(data for data, _ in parts)
    assert heads.committed_sequence == max(sequence for _, sequence in parts)
    assert heads.redefined_sequence == max(len(data) for data, _ in parts)
    assert heads.definitions_version == progress.definitions_version


async def test_stream_to_an_older_leader_gives_what_mariadb_sent(tmp_path: Path) -> None:
    async def session(_kind: str, header: bytes, stream: trio.abc.Stream) -> None:
        await stream.send_all(header + b" 2")

    async with cluster(tmp_path) as nodes:
        one = await nodes.start(
            "node-1", bootstrap=True, prepare=lambda node: node.handle_stream("session", session)
        )
        view = View(node="n", term=1, leader="m", leader_address=one.node.address, writable=True)
        stream = await open_leader_session(Dialer(Credentials.from_secret(SECRET, "test")), view, b"PROXY")
        async with stream:
            data = b""
            while more := await stream.receive_some():
                data += more
        assert data == b"PROXY 2"
        assert heads_of(stream) is None
