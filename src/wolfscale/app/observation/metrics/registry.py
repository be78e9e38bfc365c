"""This module exports `build_registry`."""

from wolfscale.cluster.metrics.registry import build_registry

__all__ = ["build_registry"]
