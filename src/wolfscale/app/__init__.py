"""The composition root builds a node's or a proxy's parts, opens the one nursery, and starts and stops them.

This package imports everything and decides nothing: the logic is in the packages that it connects.
"""
