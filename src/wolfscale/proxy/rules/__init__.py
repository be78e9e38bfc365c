"""Rules for statements: what each is, and what it may do in a cluster (pure)."""
