"""The cluster's secret changes node by node, under load, and no request fails."""

import itertools
import shutil
from contextlib import asynccontextmanager

import pymysql
import pytest
import trio

from tests.support.cluster.backups import planned
from tests.support.cluster.commands import cluster_from, config_of, run, wolfscale
from tests.support.cluster.http import Http
from tests.support.cluster.logs import assert_no_secret
from tests.support.cluster.proxy import rows, standalone_proxy
from tests.support.cluster.secret_change import SecretChange
from tests.support.waiting import until
from wolfscale.app.admin import admin_connection_info
from wolfscale.cluster.http_sql.api_account import api_account
from wolfscale.host.security.certificates import AUTHORITY_FILE
from wolfscale.mysql.errors import ServerError
from wolfscale.node import Credentials, Dialer, SecretMismatch
from wolfscale.replication.mariadb.server.process import Account, open_connection

pytestmark = pytest.mark.cluster


class Applications:
    """These clients write and read through each node by SQL and HTTP, and verify its certificate."""

    def __init__(self, cluster):
        self._cluster, self._http = cluster, Http(cluster)
        self._in_balancer = {number: trio.Lock() for number in cluster.numbers}
        self.ids = itertools.count()
        self._authority = cluster.plan.directory / f"trusted-{id(self)}.pem"
        self.served = dict.fromkeys(cluster.numbers, 0)
        self.take_files(1)

    def take_files(self, number):
        data_dir = self._cluster.node(number).data_dir
        shutil.copy(data_dir / AUTHORITY_FILE, draft := self._authority.with_suffix(".new"))
        draft.replace(self._authority)
        lines = (data_dir / "api-tokens").read_text().splitlines()
        self.token = next(line.split()[1] for line in lines if line.startswith("write "))

    def by_sql(self, number, id):
        verified = {"ssl_ca": str(self._authority), "ssl_verify_cert": True, "ssl_verify_identity": True}
        with self._cluster.clients.connect(number, **verified) as client:
            rows(client, f"INSERT INTO hits VALUES ({id})")
            assert rows(client, f"SELECT id FROM hits WHERE id = {id}") == [(id,)]

    async def _by_http(self, number, id):
        token = {"Authorization": f"Bearer {self.token}"}
        body = {"table": "hits", "values": {"id": id}}
        await self._http.done(number, "/write/insert", body, Idempotency_Key=f"hit-{id}", **token)
        found = await self._http.done(
            number, "/query", {"sql": f"SELECT id FROM hits WHERE id = {id}"}, **token
        )
        assert found["rows"] == [{"id": id}]

    async def keep_requesting(self, number):
        while True:
            async with self._in_balancer[number]:
                await trio.to_thread.run_sync(self.by_sql, number, next(self.ids))
                await self._by_http(number, next(self.ids))
            self.served[number] += 1

    async def wait_served(self):
        before = dict(self.served)
        await until(lambda: all(self.served[number] > count + 2 for number, count in before.items()))

    @asynccontextmanager
    async def avoiding(self, number):
        async with self._in_balancer[number]:
            yield


async def command(cluster, number, *arguments):
    code, output, errors = await wolfscale(*arguments, *config_of(cluster, number))
    assert code == 0, (output, errors)
    return output.decode()


async def restart(cluster, applications, number):
    async with applications.avoiding(number):
        assert await cluster.terminate(number) == 0
        cluster.launch(number)
        await cluster.wait_serving()
    await applications.wait_served()


async def assert_all_works_under_each_leader(cluster, applications, leaders):
    for leader in leaders:
        if await cluster.wait_writable() != leader:
            await command(cluster, leader, "switch-over", "--to", f"node-{leader}")
        await applications.wait_served()
        for number in cluster.numbers:
            await command(
                cluster,
                number,
                "account",
                "create",
                f"user{next(applications.ids)}",
                "--database",
                "demo",
                "--password-file",
                str(cluster.plan.directory / "password"),
            )
            assert "differ" not in await command(cluster, number, "status")


async def assert_refused(cluster, secret, accounts, token):
    for number in cluster.numbers:
        node = cluster.node(number)
        with pytest.raises(SecretMismatch):
            await Dialer(Credentials.from_secret(secret, "thief")).open_stream(node.peer_address, "rpc")
        for account in accounts:
            with pytest.raises(ServerError, match="Access denied"):
                await open_connection(admin_connection_info(node.data_dir)[0], account)
        reply = await Http(cluster).post(
            number, "/query", {"sql": "SELECT 1"}, Authorization=f"Bearer {token}"
        )
        assert reply.status == 401


async def test_secret_changes_node_by_node_without_a_failed_request():
    async with planned(3, {"database": {"options": ["--init-connect=SET @x = 1"]}}) as cluster:
        await cluster.start()
        await run(cluster, 1, ["CREATE TABLE hits (id INT PRIMARY KEY)", "INSERT INTO hits VALUES (-1)"])
        (cluster.plan.directory / "password").write_text("a password")
        backup = cluster.plan.directory / "before"
        await command(cluster, 2, "backup", str(backup))
        change, applications = SecretChange(cluster), Applications(cluster)
        former = Applications(cluster)
        secret = cluster.plan.secret_path.read_bytes().strip()
        _, user, password = admin_connection_info(cluster.node(1).data_dir)
        async with trio.open_nursery() as load:
            for number in cluster.numbers:
                load.start_soon(applications.keep_requesting, number)
            async with standalone_proxy(cluster) as proxy:
                change.give_both(2)
                await restart(cluster, applications, 2)
                await change.wait_finding(3, "still needed by node-1, node-3, `wolfscale proxy` at 127.0.0.1")
                await assert_all_works_under_each_leader(cluster, applications, (1, 2))
                for number in (1, 3):
                    change.give_both(number)
                    await restart(cluster, applications, number)
                [client] = await proxy.clients(1)
                with client:
                    await trio.to_thread.run_sync(rows, client, "INSERT INTO hits VALUES (-2)")
            await change.wait_finding(1, "still needed by an HTTP client at 127.0.0.1")
            applications.take_files(3)
            await applications.wait_served()
            # A node forgets at its restart who has sent a previous token.
            for number in cluster.numbers:
                await restart(cluster, applications, number)
            await change.wait_finding(1, "the previous secret can go")
            change.remove_previous(3)
            await restart(cluster, applications, 3)
            await assert_all_works_under_each_leader(cluster, applications, (2, 3))
            for number in (1, 2):
                change.remove_previous(number)
                await restart(cluster, applications, number)
            load.cancel_scope.cancel()
        await cluster.wait_level()
        assert await change.findings(1) == []
        await assert_refused(
            cluster, secret, (Account(user=user, password=password), api_account(secret)), former.token
        )
        with pytest.raises(pymysql.OperationalError, match="certificate verify failed"):
            await trio.to_thread.run_sync(former.by_sql, 1, -3)
        await command(cluster, 1, "verify")
        assert_no_secret(cluster)
        await cluster.stop()
        async with cluster_from(backup) as restored:
            assert await Http(restored).rows(2, "SELECT id FROM hits") == [[-1]]
