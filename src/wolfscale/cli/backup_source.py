"""Which server `wolfscale backup` copies: that of this machine's node, unless another one is the better."""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import trio
import typer

from wolfscale.api.client import fetch_status
from wolfscale.api.errors import ApiError
from wolfscale.api.health import cluster_summary, spare_voters
from wolfscale.api.models import DatabaseState, NodeStatus
from wolfscale.app.admin import admin_connection_info
from wolfscale.backup.take import ServerResponse, ask
from wolfscale.cli.endpoint import target
from wolfscale.cli.exits import CommandError, Exit
from wolfscale.config import Config, DatabaseMode
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.replication.mariadb.children import data_owner
from wolfscale.replication.mariadb.process import Account
from wolfscale.replication.recovery.backup_programs import RunningServer

_RESPONSE_SECONDS = 10.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """A server to copy.

    Attributes:
        server: it.
        knows_position: whether it knows the last transaction in its data.
    """

    server: RunningServer
    knows_position: bool


def find_server(settings: Config, config: Path | None, *, leader: bool) -> Source:
    """The server beside the node of a configuration; says on standard error which one it is.

    Args:
        settings: the configuration.
        config: its file, where one was named.
        leader: whether it may be the leader's.

    Raises:
        CommandError: no backup should be taken there now; says where else.
    """
    name = settings.node.id
    if settings.database_mode is DatabaseMode.NONE:
        raise CommandError(
            f"{name} is a witness and has no data", next_step="run it on another node's machine"
        )
    socket_path, account = _access(settings)
    answer = trio.run(_answer, socket_path, account)
    if answer is None:
        raise CommandError(
            f"the MariaDB of {name} does not answer at {socket_path}",
            exit_code=Exit.UNREACHABLE,
            next_step="is the node running? `wolfscale status` shows what its MariaDB is doing",
        )
    status = _status(settings, config)
    if answer.leads and not leader:
        raise CommandError(
            f"{name} leads, and clients' commits would wait for the backup",
            next_step=f"run it {_elsewhere(status)}, or add --leader",
        )
    is_left = status is not None and _is_left(status)
    role = "which its cluster's majority has left" if is_left else _role(status, leads=answer.leads)
    typer.echo(f"backing up {name}, {role}", err=True)
    server = RunningServer(
        socket_path=socket_path,
        account=account,
        data_directory=answer.data_directory,
        owner=data_owner(answer.data_directory),
        program=settings.database.mariadbd,
    )
    return Source(server=server, knows_position=not is_left)


def _access(settings: Config) -> tuple[str, Account]:
    try:
        socket_path, user, password = admin_connection_info(settings.data_dir)
    except FileNotFoundError as error:
        raise CommandError(
            f"no node has been started in {settings.data_dir}",
            exit_code=Exit.UNREACHABLE,
            next_step="run it on the machine of a running node, with that node's --config",
        ) from error
    return socket_path, Account(user=user, password=password)


async def _answer(socket_path: str, account: Account) -> ServerResponse | None:
    """What the server says of itself; None when it is not there, or hangs."""
    with trio.move_on_after(_RESPONSE_SECONDS), suppress(ConnectionLost):
        return await ask(socket_path, account)
    return None


def _status(settings: Config, config: Path | None) -> NodeStatus | None:
    """What the node says of itself; None when it serves no HTTP."""
    if not settings.api.enabled:
        return None
    url, credentials = target(None, config, None, None)

    async def fetch() -> NodeStatus:
        return await fetch_status(url, access=credentials)

    try:
        return trio.run(fetch)
    except ApiError:
        return None


def _is_left(status: NodeStatus) -> bool:
    """Whether the server was the leader's, and waits for a majority that may never come back.

    It is then recovered, and takes no writes, but only the rest of the log could confirm where it stands.
    """
    lost = status.leader is None and spare_voters(cluster_summary(status)) < 0
    return lost and status.database.state is DatabaseState.RECOVERING


def _role(status: NodeStatus | None, *, leads: bool) -> str:
    """What the server is in the cluster.

    Raises:
        CommandError: its data is not the cluster's present one.
    """
    if leads:
        return "the leader"
    if status is None:
        return "a follower"
    database = status.database
    if database.state is not DatabaseState.REPLICA:
        reason = f": {database.reason}" if database.reason else ""
        raise CommandError(
            f"the MariaDB of {status.name} is not ready ({database.state.value}{reason})",
            next_step=f"try again when `wolfscale status` shows it as a replica, or {_elsewhere(status)}",
        )
    return f"a follower, {status.applied.lag_groups} transactions behind"


def _elsewhere(status: NodeStatus | None) -> str:
    members = status.members if status is not None else ()
    followers = sorted(
        member.name
        for member in members
        if status is not None
        and member.id != status.id
        and member.alive
        and member.database.state is DatabaseState.REPLICA
    )
    return f"on {' or '.join(followers)}" if followers else "on a follower"
