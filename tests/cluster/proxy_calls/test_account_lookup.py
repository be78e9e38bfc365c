"""Looking accounts up while MariaDB does not let them be read."""

from contextlib import nullcontext
from typing import cast

import msgspec
import pytest
import trio

from wolfscale.cluster.proxy_calls.account_lookup import (
    LOOK_UP_SECONDS,
    MAX_LOOK_UPS,
    AccountLookup,
    AccountsUnreadable,
)
from wolfscale.node.errors import RpcFailed
from wolfscale.node.node import Node
from wolfscale.proxy.cluster.declared_calls import REQUEST_TIMEOUT_S
from wolfscale.replication.mariadb.database import Database


class _Hanging:
    """Stands for a server on which CREATE USER waits for its acknowledgement."""

    def __init__(self) -> None:
        self.sessions = 0
        self.most = 0
        self.released = trio.Event()

    async def accounts(self, user: str) -> list[dict[str, str]]:
        self.sessions += 1
        self.most = max(self.most, self.sessions)
        try:
            await self.released.wait()
        finally:
            self.sessions -= 1
        return [{"user": user}]


class _Registry:
    """Stands for a node that calls nobody."""

    def handle_rpc(self, name: str, handler: object) -> None:
        assert name


@pytest.mark.autojump
async def test_look_up_that_hangs_is_given_up_and_few_hang_at_a_time() -> None:
    database = _Hanging()
    lookup = AccountLookup(cast("Node", _Registry()), cast("Database", database), lambda: False)
    started = trio.current_time()

    async def ask() -> None:
        with pytest.raises(AccountsUnreadable, match="waiting for a majority"):
            await lookup.accounts("u")

    async with trio.open_nursery() as nursery:
        for _ in range(3 * MAX_LOOK_UPS):
            nursery.start_soon(ask)
    assert trio.current_time() - started == pytest.approx(LOOK_UP_SECONDS)
    assert LOOK_UP_SECONDS < REQUEST_TIMEOUT_S
    assert database.most == MAX_LOOK_UPS
    assert database.sessions == 0
    database.released.set()
    assert await lookup.accounts("u") == [{"user": "u"}]


@pytest.mark.autojump
async def test_look_up_waits_for_an_account_statement_nearly_as_long_as_the_proxy_does():
    database = _Hanging()

    async def commit():
        await trio.sleep(0.8 * REQUEST_TIMEOUT_S)
        database.released.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(commit)
        assert await AccountLookup(_Registry(), database, lambda: False).accounts("u") == [{"user": "u"}]


async def test_accounts_in_doubt_are_looked_up_on_the_leader():
    class Calling(_Registry):
        async def call(self, *_, **__):
            return msgspec.msgpack.encode([{"user": "the leader's"}])

    assert await AccountLookup(Calling(), None, lambda: True).accounts("u") == [{"user": "the leader's"}]


@pytest.mark.parametrize(
    ("kind", "is_lost"),
    [("ConnectionLost", True), ("DatabaseUnavailable", True), ("AccountsUnreadable", False)],
)
async def test_lost_server_of_the_leader_is_told_from_one_that_hangs(kind, is_lost):
    class Failing(_Registry):
        async def call(self, name, *_, **__):
            raise RpcFailed(name, kind, "")

    with nullcontext() if is_lost else pytest.raises(RpcFailed):
        assert await AccountLookup(Failing(), None, lambda: False).accounts("u", on_leader=True) is None
