"""These pure functions choose the donor of a clone among the other members.

A server may not understand a newer version's data, so a donor is never newer than the recipient.
"""

from collections.abc import Iterable, Sequence

from wolfscale.mysql.mariadb_versions import is_newer, series_of
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.damage import soundness
from wolfscale.replication.members.notice import Soundness, Verification
from wolfscale.replication.members.steps import DatabaseState

_GIVES_DATA = frozenset({DatabaseState.REPLICA, DatabaseState.PRIMARY})
_WITHOUT_DATA = frozenset({DatabaseState.NONE, DatabaseState.CLONE_NEEDED, DatabaseState.CLONING})


def best_donor(peers: Iterable[Peer], version: str, failed: Sequence[str] = ()) -> Peer | None:
    """Choose the donor of a clone, by its data first, and then avoiding slow members and the primary.

    Args:
        peers: the members with a recent status.
        version: the version of the server that will open the cloned data.
        failed: the ids of the donors whose clones have failed, the latest last. They come after all others
            that are as sound, and take turns.
    """
    turns = {member: turn for turn, member in enumerate(failed, start=1)}
    able = [
        peer
        for peer in peers
        if peer.notice.state in _GIVES_DATA and not is_newer(peer.notice.server_version, version)
    ]
    return max(
        able,
        key=lambda peer: (
            peer.notice.soundness,
            -turns.get(peer.id, 0),
            not peer.notice.slowness.cause,
            peer.notice.state is DatabaseState.REPLICA,
            peer.notice.applied_sequence,
        ),
        default=None,
    )


def sounder_than(donor: Peer, others: Iterable[str], peers: Iterable[Peer], known: Verification) -> list[str]:
    """Return the names of the members whose data has a better `Soundness` grade than a donor's.

    Members that are down or recovering count too: the clone waits for them, so that it copies no damage.

    Args:
        donor: the best donor that is available.
        others: the names of the members with data, except the recipient.
        peers: the members with a recent status.
        known: the results of the comparisons, which grade the members that are down.
    """
    grades = {name: soundness(name, (), known) for name in others}
    for peer in peers:
        has_data = peer.notice.state not in _WITHOUT_DATA
        grades[peer.name] = peer.notice.soundness if has_data else Soundness.DAMAGED
    return sorted(name for name, grade in grades.items() if grade > donor.notice.soundness)


def version_for_data(peers: Iterable[Peer], version: str) -> str:
    """Return the oldest MariaDB version among the donors that are newer than `version`, or "" if none is."""
    newer = [
        peer.notice.server_version
        for peer in peers
        if peer.notice.state in _GIVES_DATA and is_newer(peer.notice.server_version, version)
    ]
    return min(newer, key=lambda version: series_of(version) or (), default="")


def are_stranded(peers: Iterable[Peer]) -> bool:
    """Return whether some peers need a clone and no peer can be its donor."""
    states = {peer.notice.state for peer in peers}
    return DatabaseState.CLONE_NEEDED in states and not states & _GIVES_DATA


def newest_lineage(peers: Iterable[Peer]) -> int:
    """Return the term of the latest forced recovery that any peer's data reflects, or 0 if there is none.

    Data reflects a forced recovery if it was chosen in it, or was since cloned or repaired from such data.
    """
    return max((peer.notice.lineage or 0 for peer in peers), default=0)
