"""This package executes the statements that the proxy handles itself: KILL, process lists, SHOW WOLFSCALE."""
