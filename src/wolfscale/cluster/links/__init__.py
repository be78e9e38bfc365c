"""A proxy or a command reaches the MariaDB servers of other nodes over these links."""
