"""Certificates: made from the secret, or given."""

import contextlib
import datetime
import hashlib
import itertools
import ssl
from pathlib import Path

import pytest
import trio
import trio.testing
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from tests.support.dated_certificates import CLIENT_AUTH, SERVER_AUTH, certificate
from tests.support.waiting import until
from wolfscale.node import CertificateFiles, Credentials, Dialer, NodeError, Unreachable
from wolfscale.node.peers.tls import HOSTNAME


async def shake_hands(client: ssl.SSLContext, server: ssl.SSLContext) -> str | None:
    """The TLS version in which the server let the client in; None when either refused."""
    ours, theirs = trio.testing.memory_stream_pair()
    near = trio.SSLStream(ours, client, server_hostname=HOSTNAME)
    far = trio.SSLStream(theirs, server, server_side=True)

    async def serve() -> None:
        with contextlib.suppress(trio.BrokenResourceError):
            await far.do_handshake()
            await far.send_all(b"in")
        await trio.aclose_forcefully(theirs)

    version = None
    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve)
        with contextlib.suppress(trio.BrokenResourceError):
            await near.do_handshake()
            if await near.receive_some(2) == b"in":
                version = near.version()
        await trio.aclose_forcefully(ours)
    return version


async def test_two_processes_with_one_secret_trust_each_other_over_tls_1_3() -> None:
    near, far = (Credentials.from_secret(b"one secret for both", name) for name in ("node-1", "node-2"))
    assert await shake_hands(near.client, far.server) == "TLSv1.3"


def test_ca_of_a_secret_has_the_bytes_that_release_0_7_made() -> None:
    [authority] = Credentials.from_secret(b"one secret", "node-1").server.get_ca_certs(binary_form=True)
    digest = hashlib.sha256(authority).hexdigest()
    assert digest == "623fde1bc60c42a211d9982c1aa4213c93bd07012272c63588e481fce54af180"


async def test_other_secrets_are_refused_by_both_sides() -> None:
    near = Credentials.from_secret(b"one secret", "node-1")
    far = Credentials.from_secret(b"another secret", "node-2")
    assert await shake_hands(near.client, far.server) is None
    careless = Credentials.from_secret(b"another secret", "stranger").client
    careless.verify_mode = ssl.CERT_NONE
    assert await shake_hands(careless, near.server) is None


OLD, NEW, OTHER = b"the previous secret", b"the new secret", b"a mistyped secret"
HOLDERS = [(OLD, None), (NEW, OLD), (NEW, None), (OTHER, OLD), (OTHER, None)]


@pytest.mark.parametrize(("near", "far"), list(itertools.product(HOLDERS, repeat=2)))
async def test_two_processes_connect_exactly_if_they_share_a_secret(near, far):
    client, server = (Credentials.from_secret(secret, "node", previous) for secret, previous in (near, far))
    assert bool(await shake_hands(client.client, server.server)) == bool({*near} & {*far} - {None})


@pytest.mark.usefixtures("patient_with_files")
@pytest.mark.parametrize("purpose", [CLIENT_AUTH, SERVER_AUTH])
async def test_certificate_for_one_direction_is_refused_at_a_start_and_as_a_renewal(tmp_path, purpose):
    path = certificate(tmp_path / "node.pem")
    files = CertificateFiles(certificate=path, key=path, authority=path)
    running = Credentials.from_files(files)
    serial = running.loaded[0].serial
    certificate(path, purposes=[purpose])
    with pytest.raises(NodeError, match=r"purpose.*clientAuth"):
        Credentials.from_files(files)
    await running.refresh()
    assert await shake_hands(running.client, running.server) == "TLSv1.3"
    assert running.loaded[0].serial == serial
    assert "purpose" in running.loaded[0].refusal


@pytest.mark.usefixtures("patient_with_files")
async def test_renewal_that_is_not_valid_yet_is_loaded_once_it_is(tmp_path, monkeypatch):
    monkeypatch.setattr("wolfscale.host.security.watched_files.RETRY_SECONDS", 0)
    path = certificate(tmp_path / "node.pem")
    running = Credentials.from_files(CertificateFiles(certificate=path, key=path, authority=path))
    serial = running.loaded[0].serial
    certificate(
        path, ends=datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1, seconds=2), days=1
    )

    async def is_renewed():
        await running.refresh()
        assert await shake_hands(running.client, running.server) == "TLSv1.3"
        return running.loaded[0].serial != serial

    await until(is_renewed)
    assert not running.loaded[0].refusal


async def test_client_without_a_certificate_is_refused() -> None:
    bare = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    bare.check_hostname = False
    bare.verify_mode = ssl.CERT_NONE
    assert await shake_hands(bare, Credentials.from_secret(b"one secret", "node-1").server) is None


async def test_tls_1_2_is_refused() -> None:
    credentials = Credentials.from_secret(b"one secret", "node-1")
    old = Credentials.from_secret(b"one secret", "node-2").client
    old.minimum_version = ssl.TLSVersion.TLSv1_2
    old.maximum_version = ssl.TLSVersion.TLSv1_2
    assert await shake_hands(old, credentials.server) is None


def write_certificates(directory: Path, *, last_year: int = 2100) -> CertificateFiles:
    """An operator's own authority and one certificate under it."""
    authority_key, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    issuer = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "our own authority")])

    def build(subject: x509.Name, public: ec.EllipticCurvePublicKey, *, ca: bool) -> bytes:
        certificate = (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(issuer)
            .public_key(public)
            .serial_number(x509.random_serial_number())
            .not_valid_before(datetime.datetime(2000, 1, 1))
            .not_valid_after(datetime.datetime(last_year, 1, 1))
            .add_extension(x509.BasicConstraints(ca=ca, path_length=None), critical=True)
            .sign(authority_key, hashes.SHA256())
        )
        return certificate.public_bytes(serialization.Encoding.PEM)

    files = CertificateFiles(
        certificate=directory / "node.pem", key=directory / "node.key", authority=directory / "ca.pem"
    )
    files.authority.write_bytes(build(issuer, authority_key.public_key(), ca=True))
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "db1.example.org")])
    files.certificate.write_bytes(build(subject, key.public_key(), ca=False))
    files.key.write_bytes(
        key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
    )
    return files


async def test_given_certificates_are_used_and_only_they_are_trusted(tmp_path: Path) -> None:
    given = Credentials.from_files(write_certificates(tmp_path))
    assert await shake_hands(given.client, given.server) == "TLSv1.3"
    assert await shake_hands(Credentials.from_secret(b"one secret", "node-1").client, given.server) is None


@pytest.mark.parametrize("comment", ["\ufeff", "# Tanúsítványkiadó\n"], ids=["byte-order mark", "comment"])
async def test_authority_is_read_whatever_stands_before_it(tmp_path: Path, comment: str) -> None:
    files = write_certificates(tmp_path)
    files.authority.write_text(comment + files.authority.read_text(), encoding="utf-8")
    given = Credentials.from_files(files)
    assert await shake_hands(given.client, given.server) == "TLSv1.3"


@pytest.mark.usefixtures("patient_with_files")
async def test_certificates_that_are_exchanged_are_used_without_a_restart(tmp_path: Path) -> None:
    (tmp_path / "other").mkdir()
    running = Credentials.from_files(write_certificates(tmp_path))
    other = Credentials.from_files(write_certificates(tmp_path / "other"))
    assert await shake_hands(running.client, other.server) is None
    for file in (tmp_path / "other").iterdir():
        file.replace(tmp_path / file.name)
    await running.refresh()
    assert await shake_hands(running.client, other.server) == "TLSv1.3"
    assert await shake_hands(other.client, running.server) == "TLSv1.3"


@pytest.mark.usefixtures("patient_with_files")
async def test_certificates_stay_in_force_while_their_files_do_not_fit(tmp_path: Path) -> None:
    files = write_certificates(tmp_path)
    running = Credentials.from_files(files)
    files.key.write_text("half a file")
    await running.refresh()
    assert await shake_hands(running.client, running.server) == "TLSv1.3"


async def test_certificate_that_has_expired_is_named_as_the_cause(tmp_path: Path) -> None:
    expired = Credentials.from_files(write_certificates(tmp_path, last_year=2001))

    async def serve(stream: trio.SSLStream[trio.SocketStream]) -> None:
        with contextlib.suppress(trio.BrokenResourceError):
            await stream.do_handshake()

    async with trio.open_nursery() as nursery:
        listeners = await trio.open_ssl_over_tcp_listeners(0, expired.server, host="127.0.0.1")
        nursery.start_soon(trio.serve_listeners, serve, listeners)
        listener = listeners[0].transport_listener
        assert isinstance(listener, trio.SocketListener)
        port = listener.socket.getsockname()[1]
        with pytest.raises(Unreachable, match="the certificate of the node there has expired"):
            await Dialer(expired).open_stream(f"127.0.0.1:{port}", "rpc")
        nursery.cancel_scope.cancel()
