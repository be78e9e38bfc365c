"""MariaDB's binary log: events, GTIDs, event groups, and how they travel from a primary to a replica.

Knows the bytes from both ends and does no input or output but `files.scan_file`; what a group means to a
cluster is decided elsewhere. Rows are opaque: nothing here reads anybody's data.
"""
