"""A node records its recent history and notable events here, and exposes its metrics.

The node's parts keep their own counters in ordinary attributes. This package reads the counters once a
second, or on request.
"""
