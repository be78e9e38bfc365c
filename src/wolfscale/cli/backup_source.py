"""`wolfscale backup` backs up the server of this machine's node, unless another node is a better source."""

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
from wolfscale.cli.common.endpoint import target
from wolfscale.cli.common.exits import CommandError, Exit
from wolfscale.common.reports.wording import counted
from wolfscale.config import Config, DatabaseMode
from wolfscale.host.children import data_owner
from wolfscale.mysql.errors import ConnectionLost
from wolfscale.replication.comparison.findings import read_findings
from wolfscale.replication.mariadb.server.process import Account
from wolfscale.replication.members.damage import soundness
from wolfscale.replication.members.notice import Soundness, Verification
from wolfscale.replication.recovery.backup_programs import RunningServer
from wolfscale.replication.recovery.node_record import RECORD_FILE, RecordStore

_RESPONSE_SECONDS = 10.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """A backup is taken from this server.

    Attributes:
        server: the running MariaDB server.
        knows_position: whether the server knows the last transaction in its data.
    """

    server: RunningServer
    knows_position: bool


def find_server(settings: Config, config: Path | None, *, leader: bool) -> Source:
    """Return the configured node's MariaDB as the backup source, and name it on standard error.

    Args:
        settings: the node's configuration.
        config: the configuration file, if the user named one.
        leader: whether the leader's server may be the source.

    Raises:
        CommandError: no backup should be taken from this node now; the message suggests other nodes.
    """
    name = settings.node.id
    if settings.database_mode is DatabaseMode.NONE:
        raise CommandError(
            f"{name} is a witness and has no data", next_step="run it on another node's machine"
        )
    socket_path, account = _access(settings)
    response = trio.run(_query_server, socket_path, account)
    if response is None:
        raise CommandError(
            f"the MariaDB of {name} does not respond at {socket_path}",
            exit_code=Exit.UNREACHABLE,
            next_step="check that the node is running; `wolfscale status` shows what its MariaDB is doing",
        )
    status = _status(settings, config)
    if response.leads and not leader:
        raise CommandError(
            f"{name} is the leader, and clients' commits would wait for the backup",
            next_step=f"run it {_elsewhere(status)}, or add --leader",
        )
    is_left = status is not None and _is_left(status)
    role = "which its cluster's majority has left" if is_left else _role(status, leads=response.leads)
    # The record also shows this on a node without HTTP.
    record = RecordStore.open(settings.data_dir / RECORD_FILE).current
    if (
        record.taken
        or record.differs
        or (record.recovering and (record.intent or record.unsettled) and status is None)
    ):
        raise CommandError(
            f"the data of {name} is in doubt",
            next_step=f"wait for its repair, or run it {_elsewhere(status)}",
        )
    known = read_findings(settings.data_dir)
    if (grade := soundness(name, record.concerns, known)) is not Soundness.SOUND:
        _check_none_is_sound(name, grade, known, status)
        role += f"; its data is {grade.name.lower()}, and no sound member is known to be up"
    typer.echo(f"backing up {name}, {role}", err=True)
    server = RunningServer(
        socket_path=socket_path,
        account=account,
        data_directory=response.data_directory,
        owner=data_owner(response.data_directory),
        program=settings.database.mariadbd,
        record=settings.data_dir / RECORD_FILE,
    )
    return Source(server=server, knows_position=not is_left)


def _check_none_is_sound(name: str, grade: Soundness, known: Verification, status: NodeStatus | None) -> None:
    """Refuse a backup of data that is not sound while a better one can be taken; none at all would be worse.

    Raises:
        CommandError: another member serves sound data, or may do so while the node cannot be asked.
    """
    if status is None:
        sound = sorted({other for each in known.differing if name in each.members for other in each.sound})
    else:
        sound = sorted(
            member.name
            for member in status.members
            if member.alive and member.name != name and member.database.data == "sound"
            if member.database.state in {DatabaseState.REPLICA, DatabaseState.PRIMARY}
        )
    if sound:
        raise CommandError(
            f"the data of {name} is {grade.name.lower()}",
            next_step=f"run it on {' or '.join(sound)}; `wolfscale status` names the tables",
        )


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


async def _query_server(socket_path: str, account: Account) -> ServerResponse | None:
    """Query a server for its role and data directory; return None if the server is down or hangs."""
    with trio.move_on_after(_RESPONSE_SECONDS), suppress(ConnectionLost):
        return await ask(socket_path, account)
    return None


def _status(settings: Config, config: Path | None) -> NodeStatus | None:
    """Fetch the node's status over HTTP; return None if the API is disabled or the request fails."""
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
    """Return whether the server is a former primary that waits for a majority, which may never come back.

    Such a server has finished crash recovery and accepts no writes, but only the rest of the log could
    confirm its position.
    """
    lost = status.leader is None and spare_voters(cluster_summary(status)) < 0
    return lost and status.database.state is DatabaseState.RECOVERING


def _role(status: NodeStatus | None, *, leads: bool) -> str:
    """Describe the backup source's role in the cluster for the user.

    Raises:
        CommandError: the server is not a serving replica, so its data may not be current.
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
    return f"a follower, {counted(status.applied.lag_groups, 'transaction')} behind"


def _elsewhere(status: NodeStatus | None) -> str:
    members = status.members if status is not None else ()
    followers = sorted(
        member.name
        for member in members
        if status is not None
        and member.id != status.id
        and member.alive
        and member.database.state is DatabaseState.REPLICA
        and member.database.data == "sound"
    )
    return f"on {' or '.join(followers)}" if followers else "on a follower"
