"""A note file beside the configuration records that this node has been in a cluster with other nodes.

A node that loses its data disk loses all its state. With `--bootstrap` left in a unit file, it would then
bootstrap a second cluster whenever no peer happens to be up. The configuration is usually on another disk, so
the fact is recorded there as well.
"""

from pathlib import Path

import trio

from wolfscale.common import logs
from wolfscale.errors import WolfScaleError
from wolfscale.host.durability import replace_file
from wolfscale.node.membership.identity import IDENTITY_FILE
from wolfscale.node.node import Node
from wolfscale.raft.types import Suffrage
from wolfscale.replication.log.positions import newest_group
from wolfscale.replication.recovery.node_record import RECORD_FILE

log = logs.logger("wolfscale.app.founding")

SUFFIX = ".founded"
_TEXT = """\
The node {name} of this configuration has been in a cluster with other nodes.
While this file is here, `wolfscale start --bootstrap` with an empty data directory is refused:
it would create a second cluster. Remove this file if you do want a new cluster.
"""


class BootstrappedBefore(WolfScaleError):
    """A node that has been in a cluster was started with `--bootstrap` and an empty data directory."""

    def __init__(self, note: Path, data_dir: Path) -> None:
        super().__init__(
            f"this node has been in a cluster ({note} says so), and its data directory {data_dir} is empty: "
            "--bootstrap would create a second cluster. Start without --bootstrap to rejoin the cluster; if "
            f"you do want a new one, remove {note}"
        )


def note_path(config_path: Path) -> Path:
    """Return the path of the note file that guards a configuration against a second bootstrap."""
    return config_path.with_name(config_path.name + SUFFIX)


def begins_empty(data_dir: Path) -> bool:
    """Return whether no node has been started on a data directory and no backup has been restored into it.

    An operator who restores a backup wants a new cluster, whatever was on the machine before.
    """
    return not (data_dir / IDENTITY_FILE).exists() and not (data_dir / RECORD_FILE).exists()


def check_not_bootstrapped_before(note: Path, data_dir: Path) -> None:
    """Refuse `--bootstrap` with an empty data directory if this node has been in a cluster before.

    Raises:
        BootstrappedBefore: the node would bootstrap a second cluster.
    """
    if note.exists() and begins_empty(data_dir):
        raise BootstrappedBefore(note, data_dir)


def _write(note: Path, name: str) -> None:
    if not note.exists():
        replace_file(note, _TEXT.format(name=name).encode(), mode=0o644)


async def keep_note(node: Node, note: Path) -> None:
    """Wait until the cluster has a second member, then write the note file that prevents a second bootstrap.

    An unwritable directory is not an error, because a node also asks its running peers before it bootstraps.
    This call is a trio checkpoint.
    """
    await node.changes.wait_until(lambda: len(node.membership.members) > 1)
    try:
        await trio.to_thread.run_sync(_write, note, node.name)
    except OSError as error:
        log.info(
            "cannot write the file that guards this node against a second --bootstrap",
            path=note,
            reason=error.strerror,
        )


def creates_first_data(node: Node) -> bool:
    """Return whether nothing was ever written and this node is the only member that could have data.

    Nodes that start together may join before the first node has created its data. They are witnesses, or
    remain learners until they have cloned that data.
    """
    voters = [member.id for member in node.membership.members if member.suffrage is Suffrage.VOTER]
    # After a restart the commit index may be unknown, and the first group is found without it.
    is_new = node.log.first_index == 1 and node.log.find_sequence(1) is None
    return voters == [node.id] and is_new and newest_group(node.log, node.log.commit_index) is None
