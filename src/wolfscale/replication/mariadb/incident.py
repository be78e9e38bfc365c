"""A statement marks the place in the log at which the cluster took data that the log may not explain.

Members compare their data with the chosen member's. An outside replica cannot, so it gets MariaDB's Incident
event instead of the statement, and stops there.
"""

from wolfscale.replication.mariadb.schema import SCHEMA

INCIDENT = f"DROP VIEW IF EXISTS {SCHEMA}.incident /* the data may have changes that the log lacks */"
"""MariaDB logs this statement as it is written, and it changes nothing. Other releases must find it too."""
