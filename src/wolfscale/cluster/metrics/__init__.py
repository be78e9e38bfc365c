"""This package exports a node's counters to Prometheus, with one module for each part of the node.

The parts do not depend on Prometheus. `registry.build_registry` creates a private registry whose collector
reads the live objects at each scrape, so no global state is touched.
"""
