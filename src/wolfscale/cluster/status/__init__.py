"""A node assembles its status here, and records its recent history and notable events.

The node's parts keep their own counters in ordinary attributes. This package reads the counters once a
second, or on request.
"""
