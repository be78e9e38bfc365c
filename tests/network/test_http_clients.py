"""Commands, reverse proxies and programs use a cluster's HTTP API from other hosts, and are audited."""

import re
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pymysql
import pytest
import trio

from tests.network.http_hosts import OTHER_USER, curl, on_host
from tests.network.network_cluster import MARKS, NetworkCluster, network_cluster
from tests.support.cluster.proxy import rows
from tests.support.network import host_address
from tests.support.waiting import until
from wolfscale.api.serving.audit_trail import ADMINISTRATION, REFUSED, WRITE
from wolfscale.api.serving.scopes import RULES, Scope
from wolfscale.cli.common.exits import Exit
from wolfscale.demo.writers import connect
from wolfscale.host.security.certificates import AUTHORITY_FILE, ServerCertificate

pytestmark = MARKS

NODE, ELSEWHERE = 1, 2
TOKENS = {right: f"{right}-0123456789abcdef" for right in ("monitor", "write", "admin")}
VALUE = "a-value-of-a-row"
CONFLICT = "conflict with a replicated change"
INSERT = {"database": "demo", "table": "notes", "values": {"note": VALUE}}
CREATE = f"CREATE TABLE demo.notes (note CHAR(40) DEFAULT '{VALUE}' PRIMARY KEY) /* {VALUE} */"
AS_OTHER_USER = (
    *("setpriv", f"--reuid={OTHER_USER}"),
    *("--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search"),
)
"""With the capability, that user can read the program's files wherever they are."""
REVERSE_PROXY = """
defaults
    mode http
    timeout connect 60s
    timeout client 60s
    timeout server 60s
listen wolfscale
    bind :80
    bind :443 ssl crt {chain}
    option forwardfor
    http-request set-header X-Forwarded-Proto %[ssl_fc,iif(https,http)]
    server node {server}
"""


class Site:
    """The test's clients reach node 1 from its own host or from that of node 2."""

    def __init__(self, cluster: NetworkCluster, tokens: Path) -> None:
        self.cluster = cluster
        self.tokens = tokens
        self.local = f"127.0.0.1:{cluster.node(NODE).http_port}"
        self.remote = f"{host_address(NODE)}:{cluster.node(NODE).http_port}"
        self.authority = cluster.node(NODE).data_dir / AUTHORITY_FILE

    async def ask(self, host: int, url: str, body: object = None, **how: object) -> tuple[int, str]:
        trusting = ["--cacert", self.authority] if url.startswith("https") else []
        sending = partial(curl, self.cluster.network, host, [(url, body)], **{"options": trusting, **how})
        [response] = await trio.to_thread.run_sync(sending)
        return response

    async def command(self, host: int, *words: str | Path, as_root: bool = True) -> tuple[int, str]:
        program = [*(() if as_root else AS_OTHER_USER), sys.executable, "-m", "wolfscale"]
        command = on_host(self.cluster.network, host, *program, *words)
        done = await trio.run_process(
            command, cwd="/", capture_stdout=True, stderr=subprocess.STDOUT, check=False
        )
        return done.returncode, " ".join(done.stdout.decode().split())

    async def audited(self, event: str, *parts: str) -> str:
        """Wait for a line of node 1's audit trail that has all these parts, and return it."""

        def found() -> str | None:
            lines = self.cluster.node(NODE).log_path.read_text().splitlines()
            return next((each for each in lines if all(p in each for p in (f"audit: {event}", *parts))), None)

        return await until(found, f"an audit line with {parts}")


@asynccontextmanager
async def reverse_proxy(site: Site, host: int, server: str, directory: Path) -> AsyncIterator[Path]:
    """Run HAProxy on a host's ports 80 and 443, and yield the authority of its certificate."""
    made = ServerCertificate.from_secret(b"the secret of a company", "proxy", [host_address(host)])
    (chain := directory / "chain.pem").write_bytes(made.chain_pem)
    (config := directory / "haproxy.cfg").write_text(REVERSE_PROXY.format(chain=chain, server=server))

    async def is_listening() -> bool:
        return (await site.ask(3, f"http://{host_address(host)}/"))[0] == 200

    command = on_host(site.cluster.network, host, "haproxy", "-db", "-f", config)
    async with trio.open_nursery() as nursery:
        await nursery.start(trio.run_process, command)
        await until(is_listening, "HAProxy to listen")
        yield made.write_authority(directory)
        nursery.cancel_scope.cancel()


async def test_clients_of_other_hosts_and_users_get_their_rights_and_are_audited(tmp_path: Path) -> None:
    tokens = tmp_path / "tokens"
    tokens.write_text("monitor {monitor}\nwrite {write} shop\nadmin {admin}\n".format_map(TOKENS))
    tokens.chmod(0o600)
    async with network_cluster(settings={"api": {"tokens_file": str(tokens)}}, opens_http=True) as cluster:
        site = Site(cluster, tokens)
        await check_writes(site)
        await check_reverse_proxies(site, tmp_path)
        await check_commands(site)
        await check_monitoring_shows_no_value(site)
        for number in cluster.numbers:
            log = cluster.node(number).log_path.read_text()
            assert not [text for text in (VALUE, *TOKENS.values()) if text in log]


async def check_writes(site: Site) -> None:
    origin = f"origin={host_address(ELSEWHERE)}"
    assert (await site.ask(NODE, f"http://{site.local}/write/ddl", {"ddl": CREATE}))[0] == 200
    for outcome in ("begun", "done"):
        await site.audited(
            ADMINISTRATION,
            "who=unix:root origin=127.0.0.1",
            "CREATE TABLE demo.notes (",
            f"outcome={outcome}",
        )
    drop = {"ddl": "DROP TABLE demo.notes"}
    assert (await site.ask(NODE, f"http://{site.local}/write/ddl", drop, user=OTHER_USER))[0] == 401
    await site.audited(REFUSED, "who=unix:nobody", "POST /write/ddl", "outcome=unauthorized")
    for scheme, status, event, outcome in (
        ("http", 403, REFUSED, "outcome=https_wanted"),
        ("https", 200, WRITE, 'writes="insert demo.notes" affected_rows=1 gtid='),
        ("https", 409, WRITE, 'writes="insert demo.notes" status=409 outcome=duplicate_key'),
    ):
        url = f"{scheme}://{site.remote}/write/insert"
        assert (await site.ask(ELSEWHERE, url, INSERT, token=TOKENS["write"]))[0] == status
        await site.audited(event, f"who=token:shop {origin}", outcome)
    writes = [
        {"kind": "delete", "database": "demo", "table": "notes", "where_key": {"note": n}} for n in "ab"
    ]
    await site.ask(ELSEWHERE, f"https://{site.remote}/write/batch", {"writes": writes}, token=TOKENS["write"])
    await site.audited(WRITE, "delete demo.notes (2 times)", "outcome=done")
    query = {"sql": f"SELECT '{VALUE}' FROM mysql.global_priv"}
    assert (await site.ask(ELSEWHERE, f"https://{site.remote}/query", query, token=TOKENS["write"]))[0] == 403
    await site.audited(REFUSED, f"who=token:shop {origin}", "POST /query")


async def check_reverse_proxies(site: Site, directory: Path) -> None:
    encrypted = f"{site.remote} ssl verify required ca-file {site.authority}"
    for host, server, over_https in (
        (NODE, site.local, 200),
        (ELSEWHERE, site.remote, 403),
        (ELSEWHERE, encrypted, 200),
    ):
        async with reverse_proxy(site, host, server, directory) as authority:
            ask = partial(site.ask, 3, options=["--cacert", authority])
            for scheme, status in (("https", over_https), ("http", 403)):
                base = f"{scheme}://{host_address(host)}"
                assert (await ask(f"{base}/query", {"sql": "SELECT 1"}, token=TOKENS["write"]))[0] == status
                assert (await ask(f"{base}/metrics", token=TOKENS["monitor"]))[0] == 200
                assert (await ask(f"{base}/status"))[0] == 401
    await site.audited(REFUSED, f"who=unknown origin=127.0.0.1 forwarded_for={host_address(3)}")


async def check_commands(site: Site) -> None:
    remote = ("--endpoint", f"http://{site.remote}", "--token-file", site.tokens)
    assert (await site.command(ELSEWHERE, "status", *remote))[0] == 0
    code, output = await site.command(ELSEWHERE, "switch-over", *remote)
    assert code == Exit.UNREACHABLE
    assert "certificate is not trusted" in output
    assert "--ca-file" in output
    # The other host's own node has the cluster's authority.
    config = ("--config", site.cluster.node(ELSEWHERE).config_path)
    code, output = await site.command(ELSEWHERE, "switch-over", *remote, *config)
    assert code == 0, output
    line = await site.audited(ADMINISTRATION, "action=switchover", "leader=node-", "outcome=done")
    assert re.search(rf"who=token:admin-[0-9a-f]{{8}} origin={host_address(ELSEWHERE)} ", line)
    await site.cluster.wait_serving()
    code, output = await site.command(NODE, "verify", "--config", site.cluster.node(NODE).config_path)
    assert code == 0, output
    await site.audited(ADMINISTRATION, "unix_user=root", "action=verify tables=*.*", "outcome=done")
    code, output = await site.command(NODE, "switch-over", "--endpoint", site.local, as_root=False)
    assert code == Exit.REFUSED, output
    assert "only root and the node's own Unix user" in output
    for path, body, parts in (
        ("remove", {"member": "nobody"}, ("action=removal member=nobody", "outcome=unknown_member")),
        ("accept-skipped", {"ids": ["7"]}, ("action=accept-skipped ids=7", "outcome=done")),
    ):
        await site.ask(NODE, f"http://{site.local}/cluster/{path}", body)
        await site.audited(ADMINISTRATION, *parts)


async def check_monitoring_shows_no_value(site: Site) -> None:
    """The value is in statements, in their errors, and in the key of a row that a follower must repair."""
    cluster = site.cluster
    leader = await cluster.wait_writable()
    follower = cluster.followers(leader)[0]
    insert = f"INSERT INTO demo.notes VALUES ('{VALUE}-2')"
    await cluster.run_on(follower, ["SET sql_log_bin = 0", insert])

    def insert_twice() -> None:
        with connect(cluster.node(leader).mysql_port) as client:
            rows(client, insert)
            with pytest.raises(pymysql.IntegrityError, match=VALUE):
                rows(client, insert)

    await trio.to_thread.run_sync(insert_twice)
    await until(lambda: CONFLICT in cluster.node(follower).log_path.read_text(), "a conflict")
    await cluster.wait_level()
    paths = [rule.path for rule in RULES if rule.scope <= Scope.MONITOR]
    shown = ""
    for number in cluster.numbers:
        base = f"http://{host_address(number)}:{cluster.node(number).http_port}"
        for path in paths:
            shown += (await site.ask(number % 3 + 1, base + path, token=TOKENS["monitor"]))[1]
    assert "INSERT INTO demo.notes" in shown
    assert CONFLICT in shown
    assert VALUE not in shown
