"""This module exports `Recorder`."""

from wolfscale.cluster.status.recorder import Recorder

__all__ = ["Recorder"]
