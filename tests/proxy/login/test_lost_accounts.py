"""Whatever needs the leader's accounts asks again if their server is lost."""

import pytest

from tests.support.proxy.pair import cluster
from tests.support.proxy.raw_client import raw_client
from tests.support.proxy.replays import run
from wolfscale.proxy.errors import AccountsLost

pytestmark = pytest.mark.mariadb


def lose_accounts_once(proxy, monkeypatch):
    accounts, losses = proxy.accounts, [AccountsLost()]

    async def lost(user, **more):
        if losses:
            raise losses.pop()
        return await accounts(user, **more)

    monkeypatch.setattr(proxy, "accounts", lost)
    return losses


async def test_login_begins_again(servers, monkeypatch):
    async with cluster(servers) as proxy:
        losses = lose_accounts_once(proxy, monkeypatch)
        async with raw_client(proxy) as client:
            await run(client, "SELECT 1")
    assert not losses


async def test_change_of_a_password_waits_for_the_accounts(servers, monkeypatch):
    servers.create_account("changed")
    async with cluster(servers) as proxy, raw_client(proxy) as client:
        losses = lose_accounts_once(proxy, monkeypatch)
        await run(client, "ALTER USER changed@'%' IDENTIFIED BY 'another'")
    assert not losses
