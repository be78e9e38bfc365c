"""Clients know a node by its name, and the cluster by its id."""


def node_name(id: str) -> str:
    """Return a node's name, which is its id without the unique suffix."""
    return id.rpartition(".")[0] or id
