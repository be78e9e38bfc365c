"""`wolfscale remove` and `leave` against a served HTTP side: what they ask for, say and end with."""

import io
import sys

import pytest

from tests.api.api_serving import Source, serving
from tests.support.statuses import member, node
from wolfscale.api import client
from wolfscale.api.client import remove_member
from wolfscale.api.models import NodeStatus
from wolfscale.api.removal import MemberRemoved, RemovalFailed
from wolfscale.api.services import Services
from wolfscale.cli import main, remove


class Cluster:
    """Stands for the node; remembers what it was asked for."""

    def __init__(self, failure: RemovalFailed | None = None) -> None:
        self.asked: list[str] = []
        self._failure = failure

    async def remove(self, member: str) -> MemberRemoved:
        self.asked.append(member)
        if self._failure is not None:
            raise self._failure
        return MemberRemoved(removed=member, members=("node-1", "node-2"), voters=2)


async def test_removal_is_posted_and_gets_a_response() -> None:
    cluster = Cluster()
    async with serving(services=Services(status=Source(), members=cluster)) as port:
        done = await remove_member(f"http://127.0.0.1:{port}", "node-3", timeout_seconds=30)
    assert cluster.asked == ["node-3"]
    assert done == MemberRemoved(removed="node-3", members=("node-1", "node-2"), voters=2)


async def test_removal_refused_by_the_node_says_why() -> None:
    cluster = Cluster(RemovalFailed("no_majority", 409, "without node-3 nothing could be written"))
    async with serving(services=Services(status=Source(), members=cluster)) as port:
        with pytest.raises(RemovalFailed, match="nothing could be written") as failure:
            await remove_member(f"http://127.0.0.1:{port}", "node-3", timeout_seconds=30)
    assert (failure.value.word, failure.value.status) == ("no_majority", 409)


async def test_node_of_a_version_without_removals_is_named_as_the_cause(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def ask(*_: object, **__: object) -> client.HttpResponse:
        return client.HttpResponse(status=404, body={"error": "not_found", "message": "Not Found"})

    monkeypatch.setattr(client, "ask", ask)
    with pytest.raises(RemovalFailed, match="db1:8080 runs an older WolfScale that cannot do this"):
        await remove_member("http://db1:8080", "node-3", timeout_seconds=30)


@pytest.mark.parametrize(
    ("voters", "said"),
    [
        (1, "1 can vote: writes go on while it is up"),
        (2, "2 can vote: writes go on while both are up"),
        (5, "5 can vote: writes go on while 3 of them are up"),
    ],
)
def test_command_says_what_the_cluster_can_still_lose(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], voters: int, said: str
) -> None:
    async def ask(_endpoint: str, member: str, **_: object) -> MemberRemoved:
        return MemberRemoved(removed=member, members=("node-1",), voters=voters)

    monkeypatch.setattr(remove, "remove_member", ask)
    with pytest.raises(SystemExit) as ended:
        main(["remove", "node-3", "--endpoint", "http://127.0.0.1:1"])
    assert not ended.value.code
    assert capsys.readouterr().out.splitlines() == ["node-3 is removed; left: node-1", said]


def test_command_that_is_refused_ends_with_one_and_a_next_step(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    async def ask(*_: object, **__: object) -> MemberRemoved:
        raise RemovalFailed("last_voter", 409, "node-1 is the only voter")

    monkeypatch.setattr(remove, "remove_member", ask)
    with pytest.raises(SystemExit) as ended:
        main(["remove", "node-1", "--endpoint", "http://127.0.0.1:1"])
    assert ended.value.code == 1
    said = capsys.readouterr().err.splitlines()
    assert said == ["wolfscale: node-1 is the only voter", "  next: see `wolfscale status`"]


@pytest.mark.parametrize(
    ("words", "typed", "is_asked", "is_removed"),
    [
        (["remove", "node-2"], "y\n", True, True),
        (["remove", "node-2"], "\n", True, False),
        (["remove", "node-2.aa"], "", True, False),
        (["leave"], "n\n", True, False),
        (["remove", "node-2", "--yes"], "", False, True),
        (["leave", "--yes"], "", False, True),
        (["remove", "node-3"], "", False, True),
        (["remove", "node-2"], None, False, True),
        (["leave"], None, False, True),
    ],
)
def test_command_on_a_terminal_asks_before_it_removes_a_member_that_is_up(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    words: list[str],
    typed: str | None,
    is_asked: bool,
    is_removed: bool,
) -> None:
    cluster = Cluster()

    async def fetch(*_: object, **__: object) -> NodeStatus:
        return node(members=(member(1, writable=True), member(2), member(3, alive=False)))

    monkeypatch.setattr(remove, "fetch_status", fetch)
    monkeypatch.setattr(remove, "remove_member", lambda _url, name, **_: cluster.remove(name))
    monkeypatch.setattr(sys, "stdin", io.StringIO(typed))
    monkeypatch.setattr(sys.stdin, "isatty", lambda: typed is not None)
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    with pytest.raises(SystemExit) as ended:
        main([*words, "--endpoint", "http://127.0.0.1:1"])
    assert ("from the cluster? [y/N]" in capsys.readouterr().out) == is_asked
    assert (bool(cluster.asked), not ended.value.code) == (is_removed, is_removed)
