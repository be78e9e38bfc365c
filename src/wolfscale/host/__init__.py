"""This package deals with the machine: durable files, processes, and text files that people edit."""
