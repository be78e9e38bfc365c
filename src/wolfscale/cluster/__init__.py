"""This package joins Raft, the databases, the proxies and HTTP into one cluster."""
