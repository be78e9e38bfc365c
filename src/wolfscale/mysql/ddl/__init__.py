"""These rules find the DDL that a replica may execute with another result than the primary.

A proxy applies them before a statement runs, and a follower to the statement in the log.
"""
