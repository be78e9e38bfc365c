"""This package reads and writes rows for HTTP clients."""
