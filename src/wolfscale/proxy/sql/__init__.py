"""This package tokenizes and scans SQL, and knows nothing about clusters (pure)."""
