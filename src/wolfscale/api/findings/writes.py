"""A leader can be writable while nothing commits. These pure functions say why, and how near that is."""

from wolfscale.api.health import cluster_summary, spare_voters, takes_writes
from wolfscale.api.models import DatabaseState, NodeStatus


def why_writes_wait(status: NodeStatus) -> str:
    """Return why the member that is writable keeps writes waiting; "" if it does not, or there is none."""
    writer = next((member for member in status.members if takes_writes(member, status)), None)
    if writer is None:
        return ""
    cluster = cluster_summary(status)
    if spare_voters(cluster) < 0:
        able = cluster.alive_voters - cluster.blocked_voters
        return f"{able} of {cluster.voters} voters can acknowledge them, {cluster.voters // 2 + 1} needed"
    if writer.host.log_problem or (writer.id == status.id and status.log.problem):
        return f"the leader {writer.name} cannot write its log"
    if writer.database.state is not DatabaseState.PRIMARY:
        return f"the MariaDB of the leader {writer.name} is not ready ({writer.database.state.value})"
    if writer.database.lock is not None:
        return f"a session holds a lock on the leader {writer.name}"
    if status.flow_control_share:
        return f"flow control delays them for {status.flow_control_share:.0%} of the time"
    return ""


def tolerated_failures(status: NodeStatus) -> int:
    """Return how many more voters may fail, whichever they are, before writes stop."""
    spare = spare_voters(cluster_summary(status))
    return max(0, min(spare, status.failover.spare_leaders) if status.failover else spare)
