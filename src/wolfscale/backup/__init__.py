"""This package backs a cluster's data up into a file of its own format, and restores new clusters from it."""
