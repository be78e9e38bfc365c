"""A member that a takeover has left out remembers that in the file `replaced.json` in its data directory."""

from pathlib import Path

import msgspec

from wolfscale.host.durability import replace_file
from wolfscale.node.errors import IdentityError
from wolfscale.raft.types import NodeId

REPLACED_FILE = "replaced.json"


class Replacement(msgspec.Struct, frozen=True, kw_only=True):
    """A new cluster has taken the place of a member's cluster.

    Attributes:
        member: the id of the member that was left out. The record says nothing about a later id of its node.
        term: the term of the takeover.
        by: the name of a member of the new cluster.
        address: the peer address of that member.
    """

    member: NodeId
    term: int
    by: str
    address: str

    def __str__(self) -> str:
        return f"the site of {self.by} ({self.address}) has begun a new cluster with `wolfscale take-over`"


def store_replacement(data_dir: Path, replacement: Replacement) -> None:
    """Write the record durably; this blocks."""
    replace_file(data_dir / REPLACED_FILE, msgspec.json.encode(replacement) + b"\n", mode=0o644)


def load_replacement(data_dir: Path, member: NodeId) -> Replacement | None:
    """Return the record for this id, or None if there is none; this blocks.

    Raises:
        IdentityError: the file is damaged.
    """
    path = data_dir / REPLACED_FILE
    try:
        stored = msgspec.json.decode(path.read_bytes(), type=Replacement)
    except FileNotFoundError:
        return None
    except msgspec.MsgspecError as error:
        raise IdentityError(
            path, "is damaged, and said that a takeover replaced this node; keep clients away, and delete it"
        ) from error
    return stored if stored.member == member else None
