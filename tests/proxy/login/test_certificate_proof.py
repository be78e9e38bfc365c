"""Clients since 11.4 verify a certificate by default, and take the proxy's when it knows the password."""

import ctypes
import hashlib
import subprocess
from typing import Any

import pymysql
import pytest

from tests.support.proxy.logins import CERTIFICATE
from tests.support.proxy.pair import PASSWORD, Cluster, Pair, cluster, rows
from wolfscale.mysql.auth import certificate_proof, double_sha1, sha1_of_password
from wolfscale.mysql.results import parse_ok
from wolfscale.proxy.login.client_tls import ClientTls

ELSEWHERE = "127.1"
"""This machine by a name that clients take for another one: on the usual ones they verify nothing."""


VERIFY_SERVER_CERT = 21
"""MYSQL_OPT_SSL_VERIFY_SERVER_CERT"""


def offered() -> ClientTls:
    return ClientTls(context=CERTIFICATE.context(), fingerprint=lambda: CERTIFICATE.fingerprint)


def test_certificate_proof_is_that_of_a_server_of_11_8() -> None:
    said = certificate_proof(
        double_sha1(sha1_of_password("secret")),
        bytes.fromhex("342b773c62576f485a69236e25685f25392d7528"),
        bytes.fromhex("e69990fb9aa5690c686598dc21eee62d8b12346172941cbd5c3dfa9489312a47"),
    )
    assert said == b"\x0148FAF16FBA5CBE612F267F900F79DFAA02CC12EE20B478C9E120A94544DC671E"


@pytest.mark.mariadb
@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_login_under_tls_proves_the_certificate_that_the_client_sees(
    servers: Pair, leads: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    packets: list[bytes] = []
    read: Any = pymysql.connections.Connection._read_packet

    def noted(self: Any, *arguments: Any) -> Any:
        packet = read(self, *arguments)
        packets.append(packet.get_all_data())
        return packet

    monkeypatch.setattr(pymysql.connections.Connection, "_read_packet", noted)

    async with cluster(servers, leads=leads, tls=offered()) as proxy:

        def client() -> None:
            with proxy.connect(ssl={"check_hostname": False}) as connection:
                seen = hashlib.sha256(connection._sock.getpeercert(binary_form=True)).digest()
                stored = hashlib.sha1(hashlib.sha1(PASSWORD.encode()).digest()).digest()
                proof = hashlib.sha256(stored + connection.salt + seen).hexdigest().upper()
                # The greeting is the first packet, the OK the next.
                assert parse_ok(packets[1], 0).info == b"\1" + proof.encode()

        await proxy.run(client)


def ask(proxy: Cluster, *arguments: str) -> str:
    """What the release's own client says to `SELECT CURRENT_USER()` with its defaults."""
    command = ["mariadb", "--no-defaults", "-h", ELSEWHERE, f"-P{proxy.address[1]}", *arguments, "-NB"]
    done = subprocess.run(
        command, input="SELECT CURRENT_USER()", capture_output=True, text=True, timeout=60, check=False
    )
    return done.stdout.strip() or done.stderr


@pytest.mark.mariadb
@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
async def test_client_with_its_defaults_logs_in_from_elsewhere(servers: Pair, leads: bool) -> None:
    has_parsec = int(servers.primary.execute("SELECT VERSION()")[0][0].split(".")[0]) >= 11
    if has_parsec:
        for server in (servers.replica, servers.primary):
            server.execute("INSTALL SONAME 'auth_parsec'")
        servers.primary.execute(f"CREATE USER newest@'%' IDENTIFIED VIA parsec USING PASSWORD('{PASSWORD}')")
    try:
        async with cluster(servers, leads=leads, tls=offered()) as proxy:
            for user in ("app", "modern", *(["newest"] if has_parsec else [])):
                assert await proxy.run(ask, proxy, f"-u{user}", f"-p{PASSWORD}") == f"{user}@%"
                assert "1045" in await proxy.run(ask, proxy, f"-u{user}", "-pwrong")
            assert await proxy.run(ask, proxy, "-unopassword") == "nopassword@%"
    finally:
        if has_parsec:
            servers.primary.execute("DROP USER newest@'%'")
            servers.catch_up()
            for server in (servers.replica, servers.primary):
                server.execute("UNINSTALL SONAME 'auth_parsec'")


@pytest.mark.mariadb
async def test_verifying_client_changes_its_user(servers: Pair) -> None:
    library = ctypes.CDLL("libmariadb.so.3")
    library.mysql_init.restype = ctypes.c_void_p
    library.mysql_error.restype = ctypes.c_char_p
    library.mysql_get_ssl_cipher.restype = ctypes.c_char_p
    for function in (
        library.mysql_options,
        library.mysql_get_ssl_cipher,
        library.mysql_real_connect,
        library.mysql_change_user,
        library.mysql_error,
    ):
        function.argtypes = [ctypes.c_void_p]
    password = PASSWORD.encode()
    # Before, a certificate of an unknown authority could not be verified at all.
    newer = library.mysql_get_client_version() >= 30400

    async with cluster(servers, tls=offered()) as proxy:

        def client() -> None:
            handle = library.mysql_init(None)
            if newer:
                wanted = ctypes.byref(ctypes.c_char(1))
                library.mysql_options(handle, ctypes.c_int(VERIFY_SERVER_CERT), wanted)
            address = ELSEWHERE.encode(), b"app", password, b"demo"
            connected = library.mysql_real_connect(
                handle, *address, ctypes.c_uint(proxy.address[1]), None, ctypes.c_ulong(0)
            )
            assert connected, library.mysql_error(handle)
            assert bool(library.mysql_get_ssl_cipher(handle)) == newer
            for user in (b"modern", b"app"):
                failed = library.mysql_change_user(handle, user, password, None)
                assert not failed, library.mysql_error(handle)
            library.mysql_close(ctypes.c_void_p(handle))

        await proxy.run(client)


@pytest.mark.mariadb
async def test_tls_of_a_client_is_told_after_others_have_asked_for_their_status(servers: Pair) -> None:
    async with cluster(servers, tls=offered()) as proxy:

        def client() -> None:
            with proxy.connect(ssl_disabled=True) as plain, proxy.connect() as secured:
                for _ in range(2):
                    assert rows(plain, "SHOW STATUS LIKE 'Ssl_version'") == [("Ssl_version", "")]
                    assert rows(secured, "SELECT v FROM t WHERE id = 1") == [("one",)]
                    assert rows(secured, "SHOW STATUS LIKE 'Ssl_version'") == [("Ssl_version", "TLSv1.3")]

        await proxy.run(client)
