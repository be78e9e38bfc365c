"""The composition root builds a node's or a proxy's parts, opens the one nursery, and starts and stops them.

Code belongs here only if it builds or connects parts, or starts their processes. A rule or a task belongs in
the package of its subject.
"""
