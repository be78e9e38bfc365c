"""From the log to the replica: a primary played for the MariaDB beside the node, and for outside readers."""
