"""The leader appoints one member to upload backups and the log, which that member does in a child process."""
