"""A statement marks the place in the log at which the cluster took data that the log may not explain.

Members compare their data with the chosen member's. An outside replica cannot, so it gets MariaDB's Incident
event instead of the statement, and stops there.
"""

from wolfscale.replication.mariadb.schema import SCHEMA

INCIDENT = f"DROP VIEW IF EXISTS {SCHEMA}.incident /* the data may have changes that the log lacks */"
"""MariaDB logs this statement as it is written, and it changes nothing. Other releases must find it too."""
LAST_RESORT = "all members were in doubt, and the cluster kept data that the log may not explain"
"""Status and a restore give this reason for data that may differ past that place."""
