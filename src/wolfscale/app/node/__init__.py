"""This package builds a node's MariaDB server from the configuration, and tells tools how to reach it."""
