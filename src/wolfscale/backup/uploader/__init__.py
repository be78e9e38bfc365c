"""One member at a time, the uploader, uploads backups and the log to the store; see ../DESIGN.md."""
