"""This module exports `Recorder`."""

from wolfscale.observation.recorder import Recorder

__all__ = ["Recorder"]
