"""These rules classify statements and decide what each may do in a cluster (pure)."""
