"""This module defines the error that keeps a container from starting."""

from wolfscale.errors import WolfScaleError


class ContainerError(WolfScaleError):
    """The variables or the mounted files cannot be used; the message says which, and how to correct them."""
