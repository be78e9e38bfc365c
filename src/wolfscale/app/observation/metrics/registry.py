"""This module exports `build_registry`."""

from wolfscale.observation.metrics.registry import build_registry

__all__ = ["build_registry"]
