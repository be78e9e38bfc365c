"""A node kills nothing by a number that means one session, and another client on the leader's MariaDB."""

from types import SimpleNamespace

import pytest

from wolfscale.cluster.proxy_calls.session_calls import SessionCalls
from wolfscale.node.errors import RpcUnavailable
from wolfscale.proxy.cluster.kill_calls import KillCall, Killed
from wolfscale.proxy.cluster.processes import POOLED
from wolfscale.proxy.session.ids import FIRST_ID

NUMBER = FIRST_ID + 1
NAMED = {"Id": str(NUMBER), "Leader_id": ""}
OTHER = {"Id": str(NUMBER + 1), "Leader_id": str(NUMBER)}


async def _kill(sessions, thread, *, responds=True, unless_ambiguous=True):
    """Return the result of a KILL on a lone leader whose worker reports each request as done."""
    handlers = {}

    async def call(_to, name, payload, **_options: object):
        if not responds:
            raise RpcUnavailable("the leader hangs")
        return await handlers[name](payload)

    async def request(name, **_arguments: object):
        return sessions if name == "sessions" else {"done": 1}

    async def ids():
        return {thread}

    async def threads():
        return ("ID",), [[str(thread)]]

    node = SimpleNamespace(
        id="a", leader="a", call=call, handle_rpc=handlers.__setitem__, membership=SimpleNamespace(members=[])
    )
    lifecycle = SimpleNamespace(primary_term=1, threads=threads)
    calls = SessionCalls(node, lifecycle, SimpleNamespace(ids=ids), [SimpleNamespace(request=request)])
    return await calls.kill(KillCall(connection=True, by="app", id=NUMBER, unless_ambiguous=unless_ambiguous))


@pytest.mark.parametrize("sessions", [[NAMED, OTHER], [NAMED]], ids=["session", "direct client"])
async def test_kill_of_a_number_with_two_meanings_is_refused(sessions):
    assert await _kill(sessions, NUMBER) == Killed(ambiguous=1)


@pytest.mark.parametrize(
    ("sessions", "thread"),
    [
        ([NAMED], 7),
        ([OTHER], NUMBER),
        ([NAMED | {"Leader_id": str(NUMBER)}], NUMBER),
        ([NAMED, OTHER | {POOLED: "yes"}], NUMBER),
    ],
    ids=["only a session", "only on the leader", "the same session", "pooled connection"],
)
async def test_kill_of_a_number_with_one_meaning_reaches_the_workers(sessions, thread):
    assert await _kill(sessions, thread) == Killed(done=1)


async def test_kill_without_a_response_of_the_leader_or_of_a_known_session_id_is_not_refused():
    assert await _kill([NAMED, OTHER], NUMBER, responds=False) == Killed(done=1)
    assert await _kill([NAMED, OTHER], NUMBER, unless_ambiguous=False) == Killed(done=1)
