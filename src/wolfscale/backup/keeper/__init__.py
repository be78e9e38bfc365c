"""One member at a time, the keeper, uploads backups and the log to the store; see ../DESIGN.md."""
