"""The cluster as the proxy knows it: told by its node, or asked."""
