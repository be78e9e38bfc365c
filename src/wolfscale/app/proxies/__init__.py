"""This package builds a node's proxy worker processes, and connects them to the node's handlers."""
