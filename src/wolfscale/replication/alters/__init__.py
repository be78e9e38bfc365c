"""The leader announces a long ALTER, its followers run it at the same time, and all report its progress."""
