"""These parts join an import to the cluster: its target, its process on the leader, and its status."""
