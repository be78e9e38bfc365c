"""These checks find what must be fixed before a node can take over an existing MariaDB server.

The checks only query the running server and read its files, so the server keeps serving until all is ready.
"""

import json
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trio

from wolfscale.mysql.auth import double_sha1, sha1_of_password, stored_hash
from wolfscale.mysql.client import Connection
from wolfscale.mysql.errors import ConnectionLost, ServerError
from wolfscale.mysql.literals import literal
from wolfscale.replication.errors import ReplicationError
from wolfscale.replication.mariadb.schema import SCHEMA
from wolfscale.replication.mariadb.server.process import Account, access_denied, open_connection
from wolfscale.replication.mariadb.server.running_servers import RunningServer, running_servers
from wolfscale.replication.mariadb.server.server_files import read_server_files
from wolfscale.replication.mariadb.server.service import check_unit
from wolfscale.replication.mariadb.settings import SETTINGS, Applies, check_version, missing_include
from wolfscale.replication.server_errors import AccountRefused, SettingsRefused, TakeOverRefused

RESPONSE_SECONDS = 5.0
_ONLY_AT_START = frozenset({"wsrep_on"})
"""These variables are dynamic, but a change at runtime is too late: Galera has joined its cluster by then."""

_CONFIGURED = (
    "completion_type",
    "default_week_format",
    "div_precision_increment",
    "explicit_defaults_for_timestamp",
    "group_concat_max_len",
    "innodb_lock_wait_timeout",
    "innodb_snapshot_isolation",
    "interactive_timeout",
    "lock_wait_timeout",
    "max_statement_time",
    "old_mode",
    "sql_mode",
    "sql_safe_updates",
    "wait_timeout",
)
"""These variables affect what a client's statements do or return, and do not depend on the machine's size."""
_OF_UNKNOWN_ORIGIN = {
    "autocommit": "ON",
    "default_storage_engine": "InnoDB",
    "time_zone": "SYSTEM",
    "transaction_isolation": "REPEATABLE-READ",
    "tx_isolation": "REPEATABLE-READ",
}
"""These variables affect clients too; MariaDB does not report their origin, so their defaults are listed."""
_BUILT_IN = ", ".join(f"({literal(name)}, {literal(value)})" for name, value in _OF_UNKNOWN_ORIGIN.items())

KEEP_SETTINGS = (
    f"REPLACE INTO {SCHEMA}.global_settings SELECT LOWER(variable_name), global_value, variable_type NOT IN "
    "('BOOLEAN', 'INT UNSIGNED', 'BIGINT UNSIGNED', 'DOUBLE'), 'my.cnf', UTC_TIMESTAMP() FROM "
    "information_schema.system_variables WHERE variable_name IN ('character_set_server', 'collation_server') "
    f"OR global_value_origin = 'CONFIG' AND variable_name IN ({', '.join(map(literal, _CONFIGURED))}) "
    f"OR variable_name IN ({', '.join(map(literal, _OF_UNKNOWN_ORIGIN))}) "
    f"AND (LOWER(variable_name), global_value) NOT IN ({_BUILT_IN})"
)
"""The statement stores an adopted server's session defaults for the cluster, as a client's SET GLOBAL would.

Applications then find the settings that they are used to, whichever server leads later.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Candidate:
    """A candidate is an existing server to be taken over, as the configuration describes it.

    Attributes:
        data_directory: the server's data directory.
        socket_path: the server's unix socket.
        port: the configured TCP port; None if none is configured.
        account: the node's account on the server.
        program: the server's mariadbd.
        options: the options that the server's service passes to it.
        unit: the server's systemd unit; None if it is started by commands.
        boot_file: the file that the server's option files must include.
    """

    data_directory: Path
    socket_path: str
    port: int | None
    account: Account
    program: Path
    options: tuple[str, ...]
    unit: str | None
    boot_file: Path


@dataclass(frozen=True, slots=True, kw_only=True)
class Obstacle:
    """An obstacle is a problem that keeps the node from taking a server over.

    Attributes:
        what: a description of the problem, with the remedy if no command fixes it.
        commands: shell commands for root that fix the problem; may be empty.
        of_its_data: whether the problem matters only if a cluster is bootstrapped from the server's data.
    """

    what: str
    commands: tuple[str, ...] = ()
    of_its_data: bool = False


async def obstacles(candidate: Candidate, *, adopts: bool) -> list[Obstacle]:
    """Return the problems that keep the node from taking a server over, without changing anything.

    Args:
        candidate: the server.
        adopts: whether the server's current data becomes the cluster's; otherwise a clone replaces it.
    """
    return [obstacle async for obstacle in _obstacles(candidate, adopts)]


async def _obstacles(candidate: Candidate, adopts: bool) -> AsyncIterator[Obstacle]:
    servers = await trio.to_thread.run_sync(running_servers)
    running = await trio.to_thread.run_sync(
        lambda: next((server for server in servers if server.is_on(candidate.data_directory)), None)
    )
    meant = await trio.to_thread.run_sync(_at_port, servers, candidate, running)
    if meant is not None:
        yield _elsewhere(candidate, meant)
        return
    try:
        files = await trio.to_thread.run_sync(
            partial(read_server_files, candidate.program, candidate.options)
        )
    except ReplicationError as error:
        yield Obstacle(what=str(error))
        return
    lines = _lacking(files.values)
    if candidate.boot_file not in files.paths:
        lines += missing_include(str(candidate.boot_file))
    if lines:
        yield _more_lines(files.place_for_more, "[mariadbd]", lines, "its option files lack")
    if files.binlog_filters:
        yield Obstacle(
            what=f"its option files have `{'`, `'.join(files.binlog_filters)}`: what is not in the binary "
            "log is not replicated. Remove that"
        )
    if candidate.unit is not None:
        try:
            await check_unit(candidate.unit)
        except SettingsRefused as error:
            yield _unit_obstacle(candidate.unit, error)
        except ReplicationError as error:
            yield Obstacle(what=str(error))
    if running is not None and adopts:
        try:
            await _check_running(candidate, running)
        except AccountRefused as error:
            yield _account_obstacle(candidate, error, refuses_hashes=_refuses_hashes(files.values))
        except (ReplicationError, ServerError, ConnectionLost) as error:
            yield Obstacle(what=str(error), of_its_data=True)


def _more_lines(file: Path, section: str, lines: Sequence[tuple[str, str]], lack: str) -> Obstacle:
    text = [part for line, reason in lines for part in (f"# {reason}", line)]
    return Obstacle(
        what=f"{lack} {', '.join(f'`{line}`' for line, _ in lines)}",
        commands=(f"cat >>{file} <<'END'", section, *text, "END"),
    )


def _unit_obstacle(unit: str, refused: SettingsRefused) -> Obstacle:
    directory = Path(f"/etc/systemd/system/{unit.removesuffix('.service')}.service.d")
    settings = [(line, reason) for line, reason in refused.missing if not line.startswith("#")]
    drop_in = (
        _more_lines(directory / "wolfscale.conf", "[Service]", settings, "").commands if settings else ()
    )
    return Obstacle(
        what=f"its unit {unit} may start it without the node, or runs further commands at its start",
        commands=(
            *((f"mkdir -p {directory}", *drop_in, "systemctl daemon-reload") if settings else ()),
            f"systemctl disable {unit}  # the node starts it from now on; this does not stop it",
        ),
    )


def _account_obstacle(candidate: Candidate, refused: AccountRefused, *, refuses_hashes: bool) -> Obstacle:
    account = candidate.account
    name = f"{literal(account.user)}@'localhost'"
    # Use the hash, not the password itself, because the command is shown on terminals.
    password = stored_hash(double_sha1(sha1_of_password(account.password)))
    create = f"CREATE OR REPLACE USER {name} IDENTIFIED VIA mysql_native_password USING '{password}';"
    if refuses_hashes:
        strict = "SET GLOBAL strict_password_validation"
        create = f"{strict} = OFF; {create} {strict} = ON;"
    return Obstacle(
        what=str(refused),
        commands=(
            f"mariadb --socket={candidate.socket_path} <<'END'",
            create,
            f"GRANT ALL PRIVILEGES ON *.* TO {name} WITH GRANT OPTION;",
            "END",
        ),
        of_its_data=True,
    )


def _at_port(
    servers: Sequence[RunningServer], candidate: Candidate, running: RunningServer | None
) -> RunningServer | None:
    """Return the server at the configured port if it differs from the one on the data directory."""
    if candidate.port is None and (running is not None or (candidate.data_directory / "ibdata1").exists()):
        return None
    port = candidate.port or 3306
    found = next((server for server in servers if port in server.ports), None)
    return found if found is not running else None


def _elsewhere(candidate: Candidate, meant: RunningServer) -> Obstacle:
    keys = (f"{key} = {json.dumps(value, ensure_ascii=False)}" for key, value in found_keys(meant).items())
    return Obstacle(
        what=(
            f"the server at port {candidate.port or 3306} uses other paths. If it is the right server, add "
            f"to [database]: {', '.join(keys)}; if not, correct or remove port"
        )
    )


def _lacking(values: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return the lines, with reasons, that the option files lack and that take effect only at startup."""
    return [
        (setting.line, setting.reason)
        for setting in SETTINGS
        if (not setting.dynamic or setting.name in _ONLY_AT_START)
        and setting.applies is Applies.ALWAYS
        and setting.name in values
        and not setting.holds(values[setting.name])
    ]


def _refuses_hashes(values: Mapping[str, str]) -> bool:
    """Return whether the server refuses password hashes, which the node uses to keep passwords unlogged."""
    checks = any("password" in name and name.endswith("_check") for name in values)
    return checks and values.get("strict_password_validation") == "ON"


def found_keys(server: RunningServer) -> dict[str, str | list[str]]:
    """Return the `[database]` configuration keys that describe a running server."""
    keys: dict[str, str | list[str]] = {"data_dir": str(server.data_directory)}
    if server.sockets:
        keys["socket"] = server.sockets[0]
    if server.options:
        keys["options"] = list(server.options)
    if server.unit:
        keys["systemd_unit"] = server.unit
    return keys


async def runs_events(candidate: Candidate) -> bool | None:
    """Return whether the server's event scheduler is on, or None if the server does not run.

    Raises:
        ReplicationError, ServerError, ConnectionLost: the server cannot be asked.
    """
    for server in await trio.to_thread.run_sync(running_servers):
        if await trio.to_thread.run_sync(server.is_on, candidate.data_directory):
            async with await _connect(candidate, server) as connection:
                return await connection.value("SELECT @@event_scheduler") == "ON"
    return None


async def _connect(candidate: Candidate, running: RunningServer) -> Connection:
    socket_path = _socket_of(candidate, running)
    connection: Connection | None = None
    try:
        with trio.move_on_after(RESPONSE_SECONDS):
            connection = await open_connection(
                socket_path, candidate.account, proxy_header=b"", check_expiry=True
            )
    except ServerError as error:
        raise access_denied(socket_path, candidate.account, error) from error
    except ConnectionLost as error:
        raise TakeOverRefused(f"the MariaDB server does not respond at {socket_path}: {error}") from error
    if connection is None:
        raise TakeOverRefused(f"the MariaDB server does not respond at {socket_path}")
    return connection


def _socket_of(candidate: Candidate, running: RunningServer) -> str:
    return running.sockets[0] if running.sockets else candidate.socket_path


async def _check_running(candidate: Candidate, running: RunningServer) -> None:
    socket_path = _socket_of(candidate, running)
    async with await _connect(candidate, running) as connection:
        check_version(connection.server_version, f"the server at {socket_path}")
        grants = (await connection.query("SHOW GRANTS")).value or ""
        if not grants.startswith("GRANT ALL PRIVILEGES ON *.*") or "WITH GRANT OPTION" not in grants:
            raise AccountRefused(
                f"the node's account {candidate.account.user!r} lacks privileges on the MariaDB server at "
                f"{socket_path}: it must have all privileges, and be able to grant them"
            )
        await _check_no_replica(connection)
        await _check_no_galera(connection)


async def _check_no_replica(connection: Connection) -> None:
    for row in (await connection.query("SHOW ALL SLAVES STATUS")).mappings():
        if row["Slave_IO_Running"] != "No" or row["Slave_SQL_Running"] != "No":
            raise TakeOverRefused(
                f"the MariaDB server is a replica of {row['Master_Host']}:{row['Master_Port']}, and would "
                "miss what is written there from now on. Stop the applications' writes there, wait until "
                "SHOW ALL SLAVES STATUS shows 0 as Seconds_Behind_Master, then run STOP ALL SLAVES here"
            )


async def _check_no_galera(connection: Connection) -> None:
    rows = (await connection.query("SHOW GLOBAL STATUS LIKE 'wsrep_cluster_size'")).rows
    size = int(rows[0][1] or 0) if rows else 0
    if size > 1:
        raise TakeOverRefused(
            f"the MariaDB server is one of {size} in a Galera cluster, which would continue without it. "
            "Stop the applications and the other servers first; their machines can join this cluster "
            "afterwards"
        )
