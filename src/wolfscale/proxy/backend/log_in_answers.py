"""Reads what a server answers to a change of user and to the commands that were sent behind it (sans-IO).

The answers are the same from one client to the next until a global variable changes, so each is read once.
"""

import functools
from collections.abc import Mapping
from typing import NamedTuple

from wolfscale.mysql.constants import NATIVE_PASSWORD
from wolfscale.mysql.errors import RemoteProtocolError
from wolfscale.mysql.framing import PacketReader, packet
from wolfscale.mysql.handshake import build_auth_switch
from wolfscale.mysql.results import parse_text_row
from wolfscale.mysql.tracker import ResponseTracker
from wolfscale.proxy.backend.log_in import expect_ok
from wolfscale.proxy.backend.timeouts import Timeouts
from wolfscale.proxy.backend.tracked_variables import ASK_MISREPORTED, by_usual_names, misreported_variables

_REMEMBERED = 64


class LogInAnswers(NamedTuple):
    """How a session stands when they have come.

    Attributes:
        ok: the payload that the log-in ended in.
        status: the server's.
        variables: the tracked ones.
        timeouts: those of them that say how long it may be idle.
    """

    ok: bytes
    status: int
    variables: Mapping[bytes, bytes]
    timeouts: Timeouts


def read_log_in_answers(
    data: bytes, challenge: bytes, capabilities: int, commands: tuple[bytes, ...]
) -> LogInAnswers | None:
    """Read all that has come; None: something is missing yet.

    Args:
        data: packets, from the first one on.
        challenge: what the server was expected to ask, and has been answered.
        capabilities: the connection's.
        commands: those behind the log-in.

    Raises:
        ServerError: the log-in or one of them has failed.
        RemoteProtocolError: the server says something else.
    """
    question = _question(challenge)
    if data.startswith(question):
        return _read(data[len(question) :], capabilities, commands)
    if question.startswith(data):
        return None
    raise RemoteProtocolError("the server asks something else than before")


@functools.lru_cache(maxsize=_REMEMBERED)
def _question(challenge: bytes) -> bytes:
    return packet(build_auth_switch(NATIVE_PASSWORD, challenge), 1)


@functools.lru_cache(maxsize=_REMEMBERED)
def _read(data: bytes, capabilities: int, commands: tuple[bytes, ...]) -> LogInAnswers | None:
    packets, tracker = PacketReader(), ResponseTracker(capabilities, 0)
    packets.feed(data)
    if (ok := packets.next()) is None:
        return None
    expect_ok(ok)
    variables: dict[bytes, bytes] = {}
    for command in commands:
        tracker.begin(command[0])
        response = []
        while not tracker.done:
            if (payload := packets.next()) is None:
                return None
            tracker.packet(payload)
            response.append(payload)
        if tracker.error is not None:
            raise tracker.error
        if tracker.changes is not None:
            variables |= by_usual_names(tracker.changes.variables)
        if command[1:] == ASK_MISREPORTED:
            variables |= misreported_variables(parse_text_row(response[-2], tracker.columns))
    if packets.buffered_bytes:
        raise RemoteProtocolError("the server says more than it was asked")
    return LogInAnswers(ok, tracker.status, variables, Timeouts.of(variables))
