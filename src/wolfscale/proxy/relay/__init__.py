"""The fast path: what is passed on without a task of its own."""
