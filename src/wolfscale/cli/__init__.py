"""This package implements the `wolfscale` command, with one module per subcommand and some shared helpers.

The package handles arguments, exit codes and output, and knows nothing of how a node works: `start` and
`proxy` call `wolfscale.app`, `status` queries a node's HTTP API, and `demo` drives `wolfscale.demo`.
"""

from wolfscale.cli.commands import main

__all__ = ["main"]
