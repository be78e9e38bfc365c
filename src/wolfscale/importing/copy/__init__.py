"""The copy brings databases into the cluster as they are in one snapshot of the source."""
