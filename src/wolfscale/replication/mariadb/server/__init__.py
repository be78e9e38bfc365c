"""This package creates or adopts a MariaDB server, and starts and stops its process."""
