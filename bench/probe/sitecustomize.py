"""This module makes a proxy worker log each command that its relay is offered, and why it wakes the task.

`bench.applications` puts this directory on the PYTHONPATH of one node, whose times it does not measure. The
relay keeps no reasons, since that would cost every statement, so they are taken from what its calls return.
"""

import importlib
import json
import os
import sys

LOG_VARIABLE = "BENCH_RELAY_LOG"
WAKING_VERDICTS = ("FALL_BACK", "RETRY", "UNKNOWN", "BROKEN")
CONSEQUENCES = (
    "decline",
    "changes_session",
    "asks_transaction",
    "asks_characteristics",
    "asks_gtid",
    "reports_corruption",
)


def _why_not_sent(returned: dict[str, object]) -> str:
    if route := returned.get("route"):
        if route.wait.name != "NOTHING" or route.confirms:
            return f"waits for {route.wait.name}: {route.reason}"
        if returned.get("is_relayable") is False:
            return f"the {route.target.name} connection lacks settings or is busy"
    if "find" in returned:
        statement = returned["find"]
        if statement is None:
            return "the cache has no classification"
        if statement.kind.name == "SETTINGS":
            return "changes settings"
        if route and not statement.relayable and route.target.name != "LOCAL":
            return f"is not relayable: {statement.reason}"
    if route:
        return f"has no {route.target.name} connection that is ready: {route.reason}"
    if "find" in returned:
        return "the proxy holds ROW_COUNT(), FOUND_ROWS() or warnings of the previous statement"
    return "the relay does not take this command"


def _why_not_finished(returned: dict[str, object]) -> str:
    due = [name for name in CONSEQUENCES if getattr(returned.get("consequences"), name, None)]
    return f"after its response: {', '.join(due) or 'the task must continue'}"


def _why_on_leader(returned: dict[str, object]) -> str:
    route, statement = returned.get("route"), returned.get("find")
    if not (route and statement and route.target.name == "LEADER"):
        return ""
    return route.reason if statement.kind.name == "READ" else statement.reason


def _watch(fast_path: type, name: str, log: int, commands: dict[int, bytes]) -> None:
    method = getattr(fast_path, name)

    def watched(self: object, *arguments: bytes) -> object:
        if sys.getprofile() is not None:
            return method(self, *arguments)  # `request` has called it
        returned: dict[str, object] = {}

        def note(frame, event: str, value: object) -> None:
            if event == "return":
                returned[frame.f_code.co_name] = value

        sys.setprofile(note)
        try:
            verdict = method(self, *arguments)
        finally:
            sys.setprofile(None)
        is_request, wakes = name == "request", verdict.name in WAKING_VERDICTS
        if is_request:
            commands[id(self)] = arguments[0][4:]
        if is_request or wakes:
            why = (_why_not_sent if is_request else _why_not_finished)(returned) if wakes else ""
            why = "a step of its split transaction needs the task" if name == "advance" else why
            entry = {"command": commands[id(self)].decode("latin-1"), "is_new": is_request, "why": why}
            entry["on_leader"] = _why_on_leader(returned)
            os.write(log, f"{json.dumps(entry)}\n".encode())
        return verdict

    setattr(fast_path, name, watched)


if "wolfscale.app.proxies.worker" in sys.orig_argv:
    _fast_path = importlib.import_module("wolfscale.proxy.relay.fast_path").FastPath
    _log = os.open(os.environ[LOG_VARIABLE], os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    _commands: dict[int, bytes] = {}
    for _name in ("request", "advance", "response", "release"):
        _watch(_fast_path, _name, _log, _commands)
