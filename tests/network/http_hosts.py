"""Programs and HTTP clients run on a test host, as any of its users."""

import json
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path

from tests.support.network import Network

OTHER_USER = 65534


def on_host(network: Network, host: int, *command: str | Path, user: int = 0) -> list[str]:
    """Return the command line that runs a program on a host."""
    entering = ["nsenter", f"--net={network.namespace(host)}", f"--setuid={user}", f"--setgid={user}"]
    return [*entering, *map(str, command)]


def curl(
    network: Network,
    host: int,
    requests: Iterable[tuple[str, object]],
    *,
    user: int = 0,
    token: str | None = None,
    options: Sequence[str | Path] = (),
) -> list[tuple[int, str]]:
    """Send each request, a URL and a body to post or None, and return each status and response."""
    arguments: list[str | Path] = []
    for url, body in requests:
        arguments += ["--next", "--silent", "--noproxy", "*", "--write-out", "\x1f%{http_code}\x1e"]
        arguments += [*options, url, *(["--json", json.dumps(body)] if body is not None else [])]
        arguments += ["--oauth2-bearer", token] if token else []
    command = on_host(network, host, "curl", "--disable", *arguments[1:], user=user)
    output = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    responses = (response.rpartition("\x1f") for response in output.split("\x1e")[:-1])
    return [(int(status), text) for text, _, status in responses]
