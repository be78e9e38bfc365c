"""This package assembles a node's status from its own parts and the members' notices."""
