"""The node's binlog server serves the log to the local MariaDB and to outside readers."""
