"""A standalone proxy serves MySQL clients on a machine that has no node."""
