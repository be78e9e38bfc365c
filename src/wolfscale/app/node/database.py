"""This module builds the managed or external MariaDB server that the configuration describes."""

from pathlib import Path

from wolfscale.common import logs
from wolfscale.config import Config, DatabaseMode, is_elsewhere, previous_secret
from wolfscale.config import Durability as ConfiguredDurability
from wolfscale.config.sizes import Sizes
from wolfscale.errors import WolfScaleError
from wolfscale.host.process import allow_open_files
from wolfscale.host.security.certificates import ServerCertificate
from wolfscale.replication.mariadb.server.external import ExternalServer
from wolfscale.replication.mariadb.server.managed import ManagedServer, find_program
from wolfscale.replication.mariadb.server.process import Account, Server
from wolfscale.replication.mariadb.server.server_files import read_server_files
from wolfscale.replication.mariadb.server.service import shell_commands, systemd_commands
from wolfscale.replication.mariadb.settings import Durability, ServerOptions, overruled
from wolfscale.replication.server_errors import ServerFilesRefused

log = logs.logger("wolfscale.app.database")

_DURABILITY = {
    ConfiguredDurability.WAL: Durability.WAL,
    ConfiguredDurability.FULL: Durability.FULL,
}
EXTERNAL_SOCKET = "/run/mysqld/mysqld.sock"
EXTERNAL_DATA = Path("/var/lib/mysql")
"""Debian's socket and data directory are assumed if the server's option files name none."""
_FEWEST_NODES = 3
_OWN_CONNECTIONS = 100
"""The server allows this many extra connections for the node, its HTTP API and local socket clients."""
_MAX_CONNECTIONS = 100_000
"""MariaDB accepts no higher value for `max_connections`."""
_FILES_OF_A_CLIENT = 4
"""A client needs a descriptor for its own connection, two for servers, and one more during the login."""
_OTHER_FILES = 5000
"""This many file descriptors are reserved for tables, logs and peer connections."""


def build_server(config: Config, sizes: Sizes, account: Account, secret: bytes) -> Server | None:
    """Return this node's MariaDB server, or None on a witness.

    Args:
        config: the node's configuration.
        sizes: the node's sizes, with that of the buffer pool.
        account: the node's account on the server.
        secret: the cluster secret, from which a managed server's certificate is derived.

    Raises:
        ServerUnsupported: MariaDB is not installed, or cannot be run as required.
    """
    database = config.database
    match config.database_mode:
        case DatabaseMode.NONE:
            return None
        case DatabaseMode.MANAGED:
            for option, setting in overruled(database.options):
                log.warning(
                    "an option in [database] options is ignored, because the cluster needs another value: "
                    "remove it",
                    option=option,
                    value=setting.line,
                    reason=setting.reason,
                )
            return ManagedServer(
                config.data_dir,
                account=account,
                options=ServerOptions(
                    buffer_pool_mb=sizes.buffer_pool_mb,
                    durability=_DURABILITY[database.durability],
                    snapshot_isolation=database.snapshot_isolation,
                    max_connections=_server_connections(config),
                    port=database.port,
                    extra=database.options,
                ),
                program=database.mariadbd,
                tls_pem=_certificate(config, secret),
            )
        case DatabaseMode.EXTERNAL:
            return build_external_server(config, account)


def external_data_directory(config: Config) -> Path:
    """Return an external server's data directory, which its option files name unless it is configured."""
    database = config.database
    if database.data_dir is not None:
        return database.data_dir
    try:
        program = database.mariadbd or find_program("mariadbd")
        return read_server_files(program, database.options).data_directory
    except WolfScaleError:
        return EXTERNAL_DATA


def build_external_server(config: Config, account: Account) -> ExternalServer:
    """Return the MariaDB server that runs as its own service; its option files supply unconfigured values.

    Args:
        config: a configuration with an external server.
        account: the node's account on the server.

    Raises:
        ServerUnsupported: MariaDB is not installed.
    """
    database = config.database
    if database.start_command and database.stop_command and database.kill_command:
        commands = shell_commands(database.start_command, database.stop_command, database.kill_command)
    else:
        commands = systemd_commands(config.systemd_unit or "mariadb")
    program = database.mariadbd or find_program("mariadbd")
    try:
        files = read_server_files(program, database.options)
    except ServerFilesRefused as error:
        log.warning(
            "MariaDB's option files cannot be read, "
            "so the node uses defaults for what [database] does not set",
            reason=str(error),
        )
        files = None
    address = config.database_address
    if address is not None and is_elsewhere(address.host):
        log.warning(
            "[database] host names another machine and is ignored: the node uses the local MariaDB server",
            host=address.host,
        )
    server = ExternalServer(
        data_directory=database.data_dir or (files.data_directory if files else EXTERNAL_DATA),
        socket_path=str(database.socket or (files.socket_path if files else EXTERNAL_SOCKET)),
        account=account,
        commands=commands,
        durability=_DURABILITY[database.durability],
        snapshot_isolation=database.snapshot_isolation,
        program=program,
        options=database.options,
        port=database.port,
        error_log=files.error_log if files else None,
        follow_socket=database.socket is None,
    )
    log.info(
        "external MariaDB",
        data_directory=server.data_directory,
        socket=server.socket_path,
        unit=commands.unit,
        program=program,
        error_log=server.error_log,
    )
    return server


def allow_connections(config: Config) -> None:
    """Raise the open file limit of this process and its children to fit the configured number of clients."""
    files = _FILES_OF_A_CLIENT * config.proxy.max_connections + _OTHER_FILES
    if config.database.is_managed:
        files = max(files, _server_connections(config) + _OTHER_FILES)
    allowed = allow_open_files(files)
    if allowed < files:
        log.warning(
            "too few open files are allowed for all clients of [proxy] max_connections: raise the limit "
            "(LimitNOFILE= in a unit, `ulimit -Hn` in a shell), or lower max_connections",
            allowed=allowed,
            needed=files,
        )


def _server_connections(config: Config) -> int:
    """Return `max_connections` for a managed server: as primary it needs one for each client of each node.

    Clients of the server's own node may have a second connection for their reads.
    """
    nodes = max(_FEWEST_NODES, len(config.cluster.peers) + 1)
    return min((nodes + 1) * config.proxy.max_connections + _OWN_CONNECTIONS, _MAX_CONNECTIONS)


def _certificate(config: Config, secret: bytes) -> bytes:
    """Return the managed server's certificate chain, for the proxies and local clients of its TCP port."""
    names = ("localhost", "127.0.0.1", "::1", config.node.id)
    previous = previous_secret(config, secret)
    return ServerCertificate.from_secret(secret, config.node.id, names, previous).chain_pem
