"""This package opens and pools connections to MariaDB, sends requests, and forwards the responses."""
