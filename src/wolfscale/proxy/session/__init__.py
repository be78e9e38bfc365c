"""This package runs a client's session, one command after the other."""
