"""This package has a node's parts other than its proxy: identity, bootstrap, database and cluster changes."""
