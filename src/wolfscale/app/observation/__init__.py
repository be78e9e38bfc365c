"""This package keeps two public names of `wolfscale.cluster` at their documented places."""
