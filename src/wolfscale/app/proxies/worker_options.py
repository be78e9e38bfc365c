"""A node passes these options to a new proxy worker; the module is separate to keep its imports small."""

import msgspec

from wolfscale.app.proxies.client_tls import TlsOptions
from wolfscale.logs import LogFormat
from wolfscale.node.peers.tls import CertificateFiles


class WorkerOptions(msgspec.Struct, frozen=True, kw_only=True):
    """A proxy worker reads these options from its standard input.

    Attributes:
        name: the node's name, for the worker's certificate and log lines.
        secret: the cluster secret.
        certificates: the operator's certificate, key and CA files, if configured.
        listen_descriptor: the listening socket for clients.
        control_descriptor: the socket of the control stream.
        reads_descriptor: the socket for the requests of `ReadLease`.
        bell_descriptor: the socket by which the worker and the node wake each other for a read that waits.
        peers_descriptor: the socket over which the node passes connections from other nodes' proxies.
        numbers_descriptor: the shared memory for `Acknowledged` and `Progress`.
        place: this worker's slot in the shared memory.
        max_connections: the limit on concurrent clients of all workers together.
        server_connections: the limit on MariaDB connections that idle clients may hold; 0 for no limit.
        write_wait: the seconds that a statement waits for a leader.
        read_wait: the seconds that a read waits for the local MariaDB.
        transaction_replay: whether an open transaction is replayed on a new leader.
        consistency: the consistency level until a session chooses one; None lets the node's vote decide.
        local_transaction_reads: whether a transaction's reads before its first write may run locally.
        max_lag: the lag in transactions up to which the local MariaDB serves reads; 0 for no limit.
        max_staleness: the data age in seconds up to which the local MariaDB serves reads; 0 for no limit.
        tls: the TLS options for clients; None if TLS is off.
        log_format: the format of log lines.
        log_level: the lowest level that is logged.
        reuse_connections: whether a new session may reuse the pooled connections of an ended session.
        proxy_protocol_networks: the networks whose peers may send a PROXY header.
    """

    name: str
    secret: bytes
    certificates: CertificateFiles | None
    listen_descriptor: int
    control_descriptor: int
    reads_descriptor: int
    bell_descriptor: int
    peers_descriptor: int
    numbers_descriptor: int
    place: int
    max_connections: int
    server_connections: int
    write_wait: float
    read_wait: float
    consistency: str | None
    max_lag: int
    tls: TlsOptions | None
    log_format: LogFormat
    log_level: int
    local_transaction_reads: bool = True
    transaction_replay: bool = True
    reuse_connections: bool = True
    max_staleness: int = 0
    proxy_protocol_networks: tuple[str, ...] = ()
