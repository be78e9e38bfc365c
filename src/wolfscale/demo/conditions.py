"""The demo waits on these predicates over all nodes' statuses; None stands for an unresponsive node."""

from collections.abc import Callable, Mapping

from wolfscale.api.models import DatabaseState, NodeStatus, RaftRole

Statuses = Mapping[int, NodeStatus | None]
Condition = Callable[[Statuses], bool]

_SERVING = frozenset({DatabaseState.REPLICA, DatabaseState.PRIMARY})


def writable_node(statuses: Statuses) -> int | None:
    """Return the number of the node that reports itself as writable leader in the highest term, or None."""
    writers = [
        (status.term, number)
        for number, status in statuses.items()
        if status is not None and status.writable and status.role is RaftRole.LEADER
    ]
    return max(writers)[1] if writers else None


def has_writable(statuses: Statuses) -> bool:
    """Return whether some node accepts writes."""
    return writable_node(statuses) is not None


def is_serving(status: NodeStatus | None) -> bool:
    """Return whether a node is a voting member that knows a leader and whose MariaDB is serving."""
    return (
        status is not None
        and status.leader is not None
        and status.role in {RaftRole.LEADER, RaftRole.FOLLOWER}
        and status.database.state in _SERVING
    )


def serving(*numbers: int) -> Condition:
    """Return the condition that each of these nodes is serving and some node accepts writes."""

    def holds(statuses: Statuses) -> bool:
        return has_writable(statuses) and all(is_serving(statuses.get(number)) for number in numbers)

    return holds


def level(*numbers: int) -> Condition:
    """Return the condition that these nodes are serving and have all applied the same committed log."""
    all_serve = serving(*numbers)

    def holds(statuses: Statuses) -> bool:
        if not all_serve(statuses):
            return False
        present = [status for number in numbers if (status := statuses.get(number)) is not None]
        commits = {status.log.commit_index for status in present}
        sequences = {status.applied.sequence for status in present}
        return len(commits) == 1 and len(sequences) == 1 and not any(s.applied.lag_groups for s in present)

    return holds


def describe(statuses: Statuses) -> str:
    """Describe the statuses of all nodes in one line, for error messages."""
    parts = []
    for number, status in statuses.items():
        if status is None:
            parts.append(f"node-{number} is not responding")
            continue
        database = status.database.state.value + (
            f" ({status.database.reason})" if status.database.reason else ""
        )
        parts.append(
            f"{status.name} {status.role.value}{' writable' if status.writable else ''} term {status.term} "
            f"commit {status.log.commit_index} applied {status.applied.sequence} "
            f"lag {status.applied.lag_groups} MariaDB {database}"
        )
    return "; ".join(parts)
