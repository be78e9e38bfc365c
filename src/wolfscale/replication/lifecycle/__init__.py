"""The lifecycle takes a node's MariaDB through recovery, cloning, replication, promotion and demotion."""
