"""A node passes these options to a new proxy worker; the module is separate to keep its imports small."""

import msgspec

from wolfscale.cluster.http_sql.calls import DataOptions
from wolfscale.common.logs import LogFormat
from wolfscale.node.peers.tls import CertificateFiles
from wolfscale.proxy.cluster.settings import ProxySettings
from wolfscale.proxy.login.tls_options import TlsOptions


class WorkerOptions(msgspec.Struct, frozen=True, kw_only=True):
    """A proxy worker reads these options from its standard input.

    Attributes:
        name: the node's name, for the worker's certificate and log lines.
        secret: the cluster secret.
        previous_secret: the secret that is being replaced, if any.
        certificates: the operator's certificate, key and CA files, if configured.
        listen_descriptor: the listening socket for clients; None if the MySQL port is switched off.
        control_descriptor: the socket of the control stream.
        reads_descriptor: the socket for the requests of `ReadLease`.
        bell_descriptor: the socket by which the worker and the node wake each other for a read that waits.
        peers_descriptor: the socket over which the node passes connections from other nodes' proxies.
        numbers_descriptor: the shared memory for `Acknowledged` and `Progress`.
        place: this worker's slot in the shared memory.
        settings: the proxy's settings; the node sends new ones over the control stream.
        tls: the TLS options for clients; None if TLS is off.
        log_format: the format of log lines.
        log_level: the lowest level that is logged.
        connections_descriptor: the worker's `ConnectionFile`; a node of 0.7.0 gives none.
        data: the options of the data API, if the worker serves it.
    """

    name: str
    secret: bytes
    previous_secret: bytes | None = None
    certificates: CertificateFiles | None
    listen_descriptor: int | None
    control_descriptor: int
    reads_descriptor: int
    bell_descriptor: int
    peers_descriptor: int
    numbers_descriptor: int
    place: int
    settings: ProxySettings
    tls: TlsOptions | None
    log_format: LogFormat
    log_level: int
    connections_descriptor: int | None = None
    data: DataOptions | None = None
