"""The leader transfers leadership for a switchover, a removal, a higher priority or its own slowness."""
