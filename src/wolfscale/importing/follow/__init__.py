"""These modules apply the source's binary log on the leader."""
