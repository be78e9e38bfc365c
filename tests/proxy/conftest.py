"""All tests of the proxy share one primary and one replica."""

from tests.support.proxy.pair import servers

__all__ = ["servers"]
