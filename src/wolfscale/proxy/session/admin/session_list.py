"""This module lays out the result of SHOW WOLFSCALE SESSIONS. It does no I/O."""

from collections.abc import Mapping

from wolfscale.proxy.cluster.node_names import node_name
from wolfscale.proxy.cluster.processes import ON_CHOSEN

SESSION_COLUMNS = (
    *("Id", "User", "Host", "Db", "Command", "Time", "State", "Info"),
    *("Runs_on", "Connected_seconds", "Leader_id"),
    *("Node", "Runs_on_node", "Pinned_because", "Held_on_leader", "Reader_node", "Reader_id"),
)
"""SHOW WOLFSCALE SESSIONS has the columns of SHOW PROCESSLIST, followed by the proxy's own."""
STANDALONE = "standalone proxy"
"""A session of a standalone proxy shows this as its node."""
_UNKNOWN = "unknown"


def session_row(session: Mapping[str, str], leader: str) -> list[str]:
    """Return a session's value for each column.

    Args:
        session: the result of `Session.described`, with the id of its node under "Node".
        leader: the leader's id, or "".
    """
    reader, runs_on = node_name(session.get("Server", "")), session["Runs_on"]
    nodes = {"leader": node_name(leader), "this node": reader, ON_CHOSEN: session.get("Chosen_node", "")}
    known = {
        "Reader_id": "",
        "Reader_node": reader,
        "Runs_on_node": nodes.get(runs_on, runs_on),
        **session,
        "Node": node_name(session.get("Node", _UNKNOWN)),
    }
    return [known.get(name, _UNKNOWN) for name in SESSION_COLUMNS]
