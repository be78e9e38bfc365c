"""This package measures WolfScale beside a single MariaDB and Galera; see README.md."""
