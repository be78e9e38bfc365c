"""This program serves a configuration's HTTP API as an unprivileged user, until its input ends."""

import os
import sys
from functools import partial
from pathlib import Path

import trio

from tests.api.api_serving import Source
from wolfscale.api.server import bind_http, serve_http
from wolfscale.api.services import Services
from wolfscale.app.http_access import http_options
from wolfscale.config import load

NODE_USER = 54320


async def main() -> None:
    config = load(Path(sys.argv[1]))
    serve = partial(
        serve_http,
        Services(status=Source()),
        bind_http(config.api.bind_address),
        stop=partial(trio.to_thread.run_sync, sys.stdin.read),
        options=http_options(config, b"the secret of this cluster"),
    )
    async with trio.open_nursery() as nursery:
        await nursery.start(serve)
        # Only now, since that user may be unable to read the program's files.
        os.setuid(NODE_USER)
        print(flush=True)


if __name__ == "__main__":
    trio.run(main)
