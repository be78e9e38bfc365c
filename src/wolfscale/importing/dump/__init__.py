"""A file of mariadb-dump becomes the source of an import by a load into a temporary server."""
