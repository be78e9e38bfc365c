"""WolfScale keeps MariaDB servers on several machines identical through a Raft-replicated binary log."""

__version__ = "0.8.0"
