"""A node passes these options to a new keeper process, as the first line of its standard input."""

from pathlib import Path

import msgspec

from wolfscale.backup.keeper.orders import Schedule
from wolfscale.logs import LogFormat
from wolfscale.node.peers.tls import CertificateFiles


class KeeperOptions(msgspec.Struct, frozen=True, kw_only=True):
    """These options hold for a keeper's whole life; each further line of its input has `Orders`.

    Attributes:
        name: the node's name.
        secret: the cluster secret.
        certificates: the operator's certificate, key and CA files, if configured.
        target: the store.
        rclone_config: rclone's configuration, if one is named.
        schedule: the times of uploads and expiry.
        spool: the directory for files that wait for their upload.
        log_format: the format of log lines.
        log_level: the lowest level that is logged.
    """

    name: str
    secret: bytes
    certificates: CertificateFiles | None
    target: str
    rclone_config: Path | None
    schedule: Schedule
    spool: Path
    log_format: LogFormat
    log_level: int
