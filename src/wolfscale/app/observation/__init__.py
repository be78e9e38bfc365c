"""This package keeps two public names of `wolfscale.observation` at their documented places."""
