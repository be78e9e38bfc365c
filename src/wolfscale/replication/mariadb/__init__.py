"""One MariaDB server: its process, its settings, its operations."""
