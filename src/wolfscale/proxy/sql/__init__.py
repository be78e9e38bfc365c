"""Reading SQL, with no knowledge of clusters (pure)."""
