"""This package executes what the proxy answers itself: KILL, the process list and SHOW WOLFSCALE."""
