"""Backups of a cluster's data, in a file of their own format, and new clusters made from them."""
