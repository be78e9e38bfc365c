"""Statements that are sent to MariaDB in other words (pure, but for asking the node for ids)."""
