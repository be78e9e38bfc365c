"""A cluster serves with the options that hardening guides ask for, and enforces or names each of them."""

import functools
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pymysql
import pytest
import trio

from tests.support.cluster.clients import Client
from tests.support.cluster.commands import run, wolfscale
from tests.support.cluster.http import Http
from tests.support.cluster.proxy import rows, standalone_proxy
from tests.support.cluster.under_test import ClusterUnderTest
from tests.support.waiting import until_equal
from wolfscale.cli.common.exits import Exit

pytestmark = pytest.mark.cluster

SETTINGS = {
    "database": {
        "options": [
            "--require-secure-transport",
            "--tls-version=TLSv1.3",
            "--default-password-lifetime=60",
            "--disconnect-on-expired-password",
            "--plugin-load-add=password_reuse_check",
            "--plugin-load-add=server_audit",
            "--server-audit-logging",
            "--max-password-errors=5",
            "--local-infile=0",
            "--skip-name-resolve",
            "--skip-show-database",
            "--skip-symbolic-links",
            "--secure-timestamp=YES",
            "--encrypt-binlog",
        ]
    }
}


async def login_error(connect: Callable[..., Client], **options: Any) -> int:
    try:
        await trio.to_thread.run_sync(lambda: connect(**options).close())
    except pymysql.MySQLError as error:
        return error.args[0]
    return 0


def tls_up_to(version: ssl.TLSVersion) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode, context.maximum_version = False, ssl.CERT_NONE, version
    return context


async def test_every_proxy_follows_the_servers_rules_for_tls(cluster: ClusterUnderTest) -> None:
    await cluster.on_writable(["GRANT ALL ON *.* TO chief IDENTIFIED BY 'chief'"])
    async with standalone_proxy(cluster) as proxy:
        proxies = [proxy.connect, *(functools.partial(cluster.clients.connect, n) for n in cluster.numbers)]
        for connect in proxies:
            assert await login_error(connect, ssl=tls_up_to(ssl.TLSVersion.TLSv1_3)) == 0
            assert await login_error(connect, ssl_disabled=True) == 3159
            assert await login_error(connect, ssl=tls_up_to(ssl.TLSVersion.TLSv1_2)) == 2003
        with proxy.connect(user="chief", password="chief") as chief:
            for value, errno in (("OFF", 0), ("DEFAULT", 3159)):
                rows(chief, f"SET GLOBAL require_secure_transport = {value}")
                for connect in proxies:
                    await until_equal(functools.partial(login_error, connect, ssl_disabled=True), errno)


async def test_data_stays_equal_and_status_names_the_options(cluster: ClusterUnderTest) -> None:
    await run(cluster, 2, ["CREATE TABLE kept (id INT KEY) WITH SYSTEM VERSIONING", "INSERT kept VALUES (1)"])
    await cluster.on_writable(["CREATE USER one IDENTIFIED BY 'a'", "SET PASSWORD FOR one = PASSWORD('b')"])
    endpoint = "--endpoint", f"http://127.0.0.1:{cluster.node(2).http_port}"
    code, output, _ = await wolfscale("verify", *endpoint)
    assert code == Exit.OK, output
    _, output, _ = await wolfscale("status", *endpoint)
    for option in ("password_reuse_check", "max_password_errors", "secure_timestamp", "encrypt_binlog"):
        assert f"the option {option} is set" in output.decode()


async def test_validate_beside_a_running_server_finds_a_mistyped_option(
    cluster: ClusterUnderTest, tmp_path: Path
) -> None:
    for number in cluster.numbers:
        text = cluster.node(number).config_path.read_text()
        config = tmp_path / "wolfscale.toml"
        for option, expected in (("--local-infile", Exit.OK), ("--local-infiel", Exit.USAGE)):
            config.write_text(text.replace("--local-infile", option))
            code, output, errors = await wolfscale("validate", "--config", str(config))
            assert code == expected, (output, errors)


async def test_old_passwords_expire_for_clients_only(cluster: ClusterUnderTest) -> None:
    await cluster.on_writable(
        [
            "CREATE USER aged IDENTIFIED BY 'aged'",
            "UPDATE mysql.global_priv SET Priv = JSON_SET(Priv, '$.password_last_changed', 1) "
            "WHERE User IN ('aged', 'wolfscale', 'wolfscale_api')",
            "FLUSH PRIVILEGES",
        ]
    )
    await cluster.wait_level()
    for number in cluster.numbers:
        connect = functools.partial(cluster.clients.connect, number, database=None)
        assert await login_error(connect, user="aged", password="aged") == 1862
        assert await Http(cluster).rows(number, "SELECT 1") == [[1]]
        assert await cluster.query(number, "SELECT 1")


async def test_password_that_a_follower_refuses_is_not_in_the_nodes_log(cluster: ClusterUnderTest) -> None:
    follower = cluster.followers(await cluster.wait_writable())[0]
    await cluster.run_on(
        follower, ["SET sql_log_bin = 0", "CREATE USER clerk IDENTIFIED BY 'open sesame'", "DROP USER clerk"]
    )
    await cluster.on_writable(["CREATE USER clerk IDENTIFIED BY 'open sesame'"])
    await cluster.wait_level()
    log = cluster.node(follower).log_path.read_text(encoding="utf-8")
    assert "Query: [hidden]" in log
    assert "sesame" not in log
