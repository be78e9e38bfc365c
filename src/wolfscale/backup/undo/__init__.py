"""This package finds transactions in the log, and takes them back on the live cluster."""
