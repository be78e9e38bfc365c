"""This package connects the HTTP API to the parts of a node."""
