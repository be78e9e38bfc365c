"""A store holds the backups and the log archive that a cluster uploads by itself; see ../DESIGN.md."""
