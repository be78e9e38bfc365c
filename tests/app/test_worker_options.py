"""What a node tells its workers arrives as it was."""

from pathlib import Path

import pytest

from wolfscale.app.proxies.worker_options import WorkerOptions
from wolfscale.common.logs import LogFormat
from wolfscale.host.child_messages import decoded, encoded
from wolfscale.node.peers.tls import CertificateFiles
from wolfscale.proxy.cluster.consistency import Level
from wolfscale.proxy.cluster.settings import ProxySettings
from wolfscale.proxy.login.tls_options import TlsOptions

OWN = TlsOptions(certificate=None, key=None, node="a", names=("localhost", "::1"))
GIVEN = TlsOptions(certificate=Path("/tls/c.pem"), key=Path("/tls/c.key"), node="a", names=())
FILES = CertificateFiles(
    certificate=Path("/links/é.pem"), key=Path("/links/key"), authority=Path("/links/ca")
)


@pytest.mark.parametrize("tls", [None, OWN, GIVEN])
@pytest.mark.parametrize("certificates", [None, FILES])
def test_options_arrive_as_they_were(certificates: CertificateFiles | None, tls: TlsOptions | None) -> None:
    options = WorkerOptions(
        name="a",
        secret=b"a secret of sixteen",
        certificates=certificates,
        listen_descriptor=3,
        control_descriptor=4,
        reads_descriptor=7,
        bell_descriptor=9,
        peers_descriptor=6,
        numbers_descriptor=5,
        place=1,
        settings=ProxySettings(consistency=Level.NODE, user_consistency={"é": Level.LEADER}),
        tls=tls,
        log_format=LogFormat.JSON,
        log_level=20,
    )
    assert decoded(encoded(options), WorkerOptions) == options
