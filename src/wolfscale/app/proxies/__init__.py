"""This package runs a node's proxy worker processes, sends them cluster state and handles their requests."""
