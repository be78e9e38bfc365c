"""This package controls one MariaDB server: its process, its settings and the operations on it."""
