"""This package deals with the machine: files, processes, the network, keys and certificates."""
