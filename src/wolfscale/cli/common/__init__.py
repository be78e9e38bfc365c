"""Several commands share these modules: their options, their ways to a node, and their output."""
