"""This package connects a node with its peers: streams, TLS, Raft messages and RPCs."""
