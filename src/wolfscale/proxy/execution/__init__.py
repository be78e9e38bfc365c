"""One statement: where it runs, and what its answer means for the session."""
