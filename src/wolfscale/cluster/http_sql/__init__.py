"""This package runs the SQL of the HTTP API on this node's MariaDB or the leader's."""
