"""Recovery checks a stopped server's data, finds its position in the log, and clones it if necessary."""
