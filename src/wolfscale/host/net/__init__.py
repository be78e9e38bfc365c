"""This package holds the sockets, streams and event loop that nodes and proxies share."""
