"""A node does this work in the background for the whole cluster, while it leads or is appointed."""
