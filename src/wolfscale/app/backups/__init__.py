"""This package has the main function of the process that uploads backups and the log."""
