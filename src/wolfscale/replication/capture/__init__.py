"""This package copies the primary's binlog into the replicated log and acknowledges committed groups."""
