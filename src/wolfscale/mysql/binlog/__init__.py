"""This package handles MariaDB's binary log: events, GTIDs, event groups, and their dump to a replica.

The package knows the format from both ends, and does no I/O except in `files.scan_file`. Other packages
decide what a group means to a cluster. Row events are opaque except to `rows`, which counts their rows and
reads single values.
"""
