"""Who among the other members can give a copy of its data. Pure.

A server need not understand a newer one's data, so data goes from older to newer ones only.
"""

from collections.abc import Iterable

from wolfscale.mariadb_versions import is_newer, series_of
from wolfscale.replication.members.cluster import Peer
from wolfscale.replication.members.steps import DatabaseState

_GIVES_DATA = frozenset({DatabaseState.REPLICA, DatabaseState.PRIMARY})


def donor(peers: Iterable[Peer], version: str) -> Peer | None:
    """Whose data to copy: a replica's rather than the primary's, which has clients to serve.

    Args:
        peers: the members heard from.
        version: of the server that is to open the copy.
    """
    able = [
        peer
        for peer in peers
        if peer.notice.state in _GIVES_DATA and not is_newer(peer.notice.server_version, version)
    ]
    return max(
        able,
        key=lambda peer: (peer.notice.state is DatabaseState.REPLICA, peer.notice.applied_sequence),
        default=None,
    )


def version_for_data(peers: Iterable[Peer], version: str) -> str:
    """The oldest version that could open a member's data where this one is too old; empty: there is none."""
    newer = [
        peer.notice.server_version
        for peer in peers
        if peer.notice.state in _GIVES_DATA and is_newer(peer.notice.server_version, version)
    ]
    return min(newer, key=lambda version: series_of(version) or (), default="")


def are_stranded(peers: Iterable[Peer]) -> bool:
    """Whether others need a copy, and none of them can give one."""
    states = {peer.notice.state for peer in peers}
    return DatabaseState.CLONE_NEEDED in states and not states & _GIVES_DATA


def newest_lineage(peers: Iterable[Peer]) -> int:
    """The term of the last choice among doubtful data that somebody's descends from; 0: there was none."""
    return max((peer.notice.lineage or 0 for peer in peers), default=0)
