"""The feed is the node's binlog server: it serves the log to the local MariaDB and to outside readers."""
