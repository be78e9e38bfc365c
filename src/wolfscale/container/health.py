"""The image's health check is a separate program that sends `GET /health` to the local node.

It imports only the standard library, because it starts every few seconds, and a whole `wolfscale status`
would cost more than an idle node. It ignores replication lag: some orchestrators kill unhealthy containers,
and a replica that is killed in a long ALTER TABLE needs a clone.
"""

import http.client
import json
import sys
from pathlib import Path

ADDRESS_FILE = Path("/var/lib/wolfscale/health.json")
TIMEOUT_SECONDS = 5.0


def check(address_file: Path = ADDRESS_FILE) -> tuple[bool, str]:
    """Return whether the node is healthy, and a message that gives the reason."""
    try:
        known = json.loads(address_file.read_text())
    except (OSError, ValueError) as error:
        return False, f"the node has not been started: {error}"
    if not known["enabled"]:
        return False, "[api] is not enabled, so there is nothing to ask: switch this health check off as well"
    try:
        status, body = _request_health(known)
    except (OSError, http.client.HTTPException, ValueError) as error:
        return False, f"no response from {known['host']}:{known['port']}: {error!r}"
    if status == http.client.OK:
        return True, "can serve clients"
    # A witness votes and keeps the log but never serves clients, so it is healthy if it responds.
    if body.get("role") == "witness" or body.get("reason") == "this node is a witness":
        return True, "a witness"
    return False, str(body.get("reason") or f"HTTP status {status}")


def _request_health(known: dict[str, object]) -> tuple[int, dict[str, object]]:
    host, port = str(known["host"]), int(str(known["port"]))
    connection = http.client.HTTPConnection(host, port, timeout=TIMEOUT_SECONDS)
    try:
        connection.request("GET", "/health?role=member")
        response = connection.getresponse()
        body = json.loads(response.read())
        return response.status, body if isinstance(body, dict) else {}
    finally:
        connection.close()


def main() -> None:
    """Print the node's health, and exit with 0 if the node is healthy, else with 1."""
    healthy, reason = check()
    print(reason)
    sys.exit(0 if healthy else 1)


if __name__ == "__main__":
    main()
