"""This module exports `run_proxy`, which runs a proxy without a node."""

from wolfscale.app.standalone_proxy.run import run_proxy

__all__ = ["run_proxy"]
