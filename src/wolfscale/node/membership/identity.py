"""A node stores its identity in the file `identity.json` in its data directory.

The identity is created at the first start. The cluster assigns the number; only a takeover changes the id.
"""

import json
import re
import secrets
from dataclasses import asdict, dataclass, field
from pathlib import Path

from wolfscale.host.durability import replace_file
from wolfscale.node.errors import IdentityError
from wolfscale.raft.types import NodeId

IDENTITY_FILE = "identity.json"
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}\Z")


@dataclass(frozen=True, slots=True, kw_only=True)
class Identity:
    """An identity belongs to a node's disk, so a node that loses its disk returns as a new member.

    Attributes:
        id: the permanently unique id, `<name>.<8 hex digits>`.
        name: the node's name from the configuration.
        number: the member number that the cluster assigned on admission, or 0 before admission.
        takeover_term: the term of the takeover that gave the node this id; 0 if none did.
        resigned: true if an operator has taken the member's vote, so that it must not ask for one.
    """

    id: NodeId
    name: str
    number: int = 0
    takeover_term: int = 0
    resigned: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterSecret:
    """All nodes of a cluster share one secret.

    Attributes:
        value: the secret's bytes.
        previous: the secret that is being replaced, and is still accepted.
        path: the file that holds the secret, or None if the configuration gave its value.
        created: True if the secret was generated during this start.
    """

    value: bytes = field(repr=False)
    previous: bytes | None = field(default=None, repr=False)
    path: Path | None = None
    created: bool = False


def load_or_create_identity(data_dir: Path, name: str) -> Identity:
    """Load the identity from a data directory, or create one there if it has none.

    Raises:
        IdentityError: the file is damaged, or belongs to a node of another name.
        OSError: the directory cannot be used.
    """
    path = data_dir / IDENTITY_FILE
    if not _NAME.match(name):
        raise IdentityError(path, f"{name!r} cannot be a node's name: use letters, digits, '.', '-' and '_'")
    try:
        text = path.read_text()
    except FileNotFoundError:
        return new_identity(data_dir, name)
    try:
        stored = json.loads(text)
        identity = Identity(
            id=NodeId(str(stored["id"])),
            name=str(stored["name"]),
            number=int(stored["number"]),
            takeover_term=int(stored.get("takeover_term", 0)),
            resigned=bool(stored.get("resigned")),
        )
    except (ValueError, TypeError, KeyError) as error:
        raise IdentityError(
            path, "is damaged; empty the data directory to let this node join again as a new member"
        ) from error
    if identity.name != name:
        raise IdentityError(
            path, f"this data directory belongs to {identity.name!r}, but the configuration says {name!r}"
        )
    return identity


def new_id(name: str) -> NodeId:
    """Return a new unique id for a node of this name."""
    return NodeId(f"{name}.{secrets.token_hex(4)}")


def new_identity(data_dir: Path, name: str) -> Identity:
    """Create and save a new unique identity, replacing any existing one."""
    identity = Identity(id=new_id(name), name=name)
    save_identity(data_dir, identity)
    return identity


def save_identity(data_dir: Path, identity: Identity) -> None:
    """Write an identity to the data directory atomically."""
    text = json.dumps(asdict(identity), indent=2) + "\n"
    replace_file(data_dir / IDENTITY_FILE, text.encode(), mode=0o644)
