"""Whether a server's data is good after a stop, where it stands, and how it is replaced."""
