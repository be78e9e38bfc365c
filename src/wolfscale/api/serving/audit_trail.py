"""Each write, each administrative request and each refusal over HTTP leaves a line in the audit trail.

The gate writes the line, so no route can forget it. A route only adds what the request is about.
"""

import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from wolfscale.api.access import Asked
from wolfscale.api.serving.origins import forwarded_for, plain_address
from wolfscale.api.serving.scopes import Scope, is_safe, rule_of
from wolfscale.common.logs import audit

WRITE: Final = "a write over HTTP"
ADMINISTRATION: Final = "an administrative request over HTTP"
REFUSED: Final = "refused an HTTP request"
_REFUSING: Final = frozenset({401, 403})
_EVENTS: Final = {Scope.WRITE: WRITE, Scope.ADMIN: ADMINISTRATION}
_SHOWN: Final = 200


class Entry:
    """An entry collects what the audit trail says of one request.

    Args:
        asked: the request.
        token: the name of its token, if it has a known one.
        user: the name of its Unix user, if it has one.
    """

    def __init__(self, asked: Asked, token: str | None, user: str | None) -> None:
        self._asked = asked
        self._token = token
        self._user = user
        rule = None if is_safe(asked.method) else rule_of(asked.method, asked.path)
        self._event = _EVENTS.get(rule.scope) if rule else None
        self._what: dict[str, object] = {}
        self._status: int | None = None
        self._outcome = "unknown"
        self._is_written = False

    def describe(self, **what: object) -> None:
        """Say what the request is about to do, without any value of a row."""
        self._what = {name: value for name, value in what.items() if value is not None}
        if self._event == ADMINISTRATION:
            # Such a request may take hours, and the node may be killed before it ends.
            audit.action(ADMINISTRATION, **self._fields(), outcome="begun")

    def add(self, **what: object) -> None:
        """Say what the request has done, without any value of a row."""
        self._what |= {name: value for name, value in what.items() if value is not None}

    def note_response(self, message: Mapping[str, Any]) -> None:
        """Take the outcome from an ASGI message of the response."""
        if message["type"] == "http.response.start":
            self._status = message["status"]
            self._outcome = "done" if message["status"] < 400 else "failed"
        elif self._outcome == "failed":
            # Only the error's code is kept, since its message may quote a value.
            with suppress(ValueError, LookupError):
                self._outcome = json.loads(message["body"])["error"]

    def write_refusal(self, status: int, error: str) -> None:
        """Write the line of a request that the gate refuses, whether or not its client awaits a response."""
        self._status, self._outcome = status, error
        self.write()

    def write(self) -> None:
        """Write the request's line, if it needs one and has none yet."""
        if self._is_written:
            return
        self._is_written = True
        if self._status in _REFUSING:
            audit.refusal(REFUSED, **self._fields(), status=self._status, outcome=self._outcome)
        elif self._event is not None:
            audit.action(self._event, **self._fields(), status=self._status, outcome=self._outcome)

    def _fields(self) -> dict[str, Any]:
        asked = self._asked
        client = forwarded_for(asked.headers)
        user = self._user and f"unix:{self._user}"
        fields = {
            "who": f"token:{self._token}" if self._token else user or "unknown",
            "origin": str(plain_address(asked.peer)) if asked.peer else "unknown",
            "unix_user": self._user if self._token else None,
            # Any client can write this header, so it never replaces the origin. A proxy appends to it.
            "forwarded_for": client[-_SHOWN:] or None,
            "request": f"{asked.method} {asked.path}"[:_SHOWN],
        }
        return {name: value for name, value in fields.items() if value is not None} | self._what


def entry_of(request: Mapping[str, Any]) -> Entry:
    """Return the entry that the gate has begun for a request."""
    entry: Entry = request["state"]["audit"]
    return entry
