"""These helpers offer TLS at a proxy, and log in there as clients do."""

import subprocess
from typing import Any

import pymysql
import pytest

from tests.support.proxy.pair import PASSWORD, Cluster
from wolfscale.host.security.certificates import ServerCertificate
from wolfscale.proxy.login.client_tls import ClientTls

CERTIFICATE = ServerCertificate.from_secret(b"a secret of sixteen", "n", ("127.0.0.1", "localhost"))


def offered(*, required: bool = False) -> ClientTls:
    return ClientTls(context=CERTIFICATE.context(), required=required)


async def command_line(
    proxy: Cluster, user: str, sql: str, *options: str, password: str = PASSWORD, database: str = "demo"
) -> str:
    """What MariaDB's own client prints, errors included: it knows all of MariaDB's plugins."""
    command = ["mariadb", "--no-defaults", "-h127.0.0.1", f"-P{proxy.address[1]}", f"-u{user}"]
    command += [f"-p{password}", "-N", "-B", "-f", "--skip-ssl", *options, database]

    def run() -> str:
        done = subprocess.run(command, input=sql, capture_output=True, text=True, check=False, timeout=60)
        return done.stdout + done.stderr

    return str(await proxy.run(run))


async def refusal(proxy: Cluster, **options: Any) -> tuple[int, str]:
    def client() -> tuple[int, str]:
        with pytest.raises(pymysql.err.OperationalError) as caught:
            proxy.connect(**options)
        number, message = caught.value.args
        return number, message

    response: tuple[int, str] = await proxy.run(client)
    return response
