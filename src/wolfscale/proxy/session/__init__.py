"""One client: its commands, one after the other."""
