"""The node hands a request for data to a proxy worker as it came, and gets the finished response.

The node's process carries every commit, so it reads neither the request's JSON nor the response's.
"""

from collections.abc import Awaitable, Callable
from typing import Any, Protocol

import msgspec

Describe = Callable[[dict[str, Any]], Awaitable[None]]
"""This function takes what the audit trail says of a request before it runs."""


class DataRequest(msgspec.Struct, frozen=True, kw_only=True):
    """This request to `/query` or `/write/*` has passed the gate.

    Attributes:
        key: its `Idempotency-Key`, which nobody has checked yet.
    """

    path: str
    body: bytes
    key: str | None = None

    @property
    def writes(self) -> bool:
        """Return whether the request may change anything."""
        return self.path != "/query"


class DataResponse(msgspec.Struct, frozen=True, kw_only=True):
    """This response has a JSON body, for a success or an error.

    Attributes:
        audited: what the request has done, for the audit trail.
    """

    status: int = 200
    body: bytes
    headers: dict[str, str] = {}
    audited: dict[str, Any] = {}


class DataService(Protocol):
    """A data service runs the requests of the data API."""

    async def respond(self, request: DataRequest, describe: Describe) -> DataResponse:
        """Run a request, and return its response.

        Raises:
            Problem: no process could run the request, or its response is lost.
        """
        ...
