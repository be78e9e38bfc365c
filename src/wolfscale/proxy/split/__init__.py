"""This package runs the reads before a transaction's first write on the local MariaDB."""
