"""This module describes what a session is doing now, for SHOW WOLFSCALE SESSIONS."""

import time

from wolfscale.mysql.constants import Command
from wolfscale.proxy.backend.connection import BackendConnection
from wolfscale.proxy.cluster.node_names import node_name
from wolfscale.proxy.cluster.processes import ON_CHOSEN
from wolfscale.proxy.cluster.view import View
from wolfscale.proxy.execution.connections import ChosenNode
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.outcomes import WAITS_FOR_MAJORITY
from wolfscale.proxy.execution.prepared import PreparedStatements
from wolfscale.proxy.execution.waits import Waits
from wolfscale.proxy.relay.fast_path import FastPath
from wolfscale.proxy.relay.relayed_session import RelayedSession
from wolfscale.proxy.session.admin.process_list import SHOWN_BYTES, command_name, shown_text
from wolfscale.proxy.session.interruption import Interruption

_TEXTS = frozenset({Command.QUERY, Command.STMT_PREPARE})
_EXECUTIONS = frozenset({Command.STMT_EXECUTE, Command.STMT_BULK_EXECUTE, Command.STMT_FETCH})


class Activity:
    """An activity tracks one session's current command, whether its task or the relay handles it."""

    def __init__(
        self,
        *,
        interruption: Interruption,
        waits: Waits,
        fast_path: FastPath,
        relayed: RelayedSession | None,
        prepared: PreparedStatements,
    ) -> None:
        self._interruption = interruption
        self._waits = waits
        self._fast_path = fast_path
        self._relayed = relayed
        self._prepared = prepared
        self._payload = b""
        self._since = time.monotonic()

    def begin(self, payload: bytes) -> None:
        """Record that the session's task has begun a command."""
        self._payload = payload
        self._since = time.monotonic()

    def end(self) -> None:
        """Record that the session's task has responded to its command."""
        self._payload = b""
        self._since = time.monotonic()

    @property
    def payload(self) -> bytes:
        """Return the command that the session's task runs, or its beginning; b"" if there is none."""
        return self._payload

    @property
    def is_busy(self) -> bool:
        """Return whether the session has a command in progress."""
        relayed = self._fast_path.connection is not None
        running = self._interruption.running_on is not None
        return bool(self._payload) or relayed or running or bool(self._waits.state)

    @property
    def since(self) -> float:
        """Return when the current command began or the last one ended, by the monotonic clock."""
        return max(self._since, self._fast_path.since)

    def is_replayable(self, context: SessionContext) -> bool:
        """Return whether the proxy could try the session's transaction or statement on another leader."""
        is_partly_sent = self.is_busy and context.last.tracker.rows > 0
        if is_partly_sent or context.journal.lives_on_leader:
            return False
        transaction = context.facts.transaction
        return transaction.record is not None or not transaction.state.in_trans

    def columns(self, view: View, chosen: ChosenNode | None) -> dict[str, str]:
        """Return the session's activity columns.

        Time counts from the command's start, or from the last end.
        """
        running, fast_path = self._interruption.running_on, self._fast_path
        relayed = fast_path.connection is not None
        if not self.is_busy:
            command, state, info, where = "Sleep", "Idle", "", ""
        else:
            code, sql = self.current_command()
            command, info = command_name(code), shown_text(sql)
            state, where = self._state(view, running, held=relayed), _place(view, running)
            if chosen is not None and running is chosen.connection:
                state, where = f"Running on {chosen.name}", ON_CHOSEN
        return {
            "Command": command,
            "Time": str(int(time.monotonic() - self.since)),
            "State": state,
            "Info": info,
            "Runs_on": where,
        }

    def current_command(self) -> tuple[int, bytes | bytearray]:
        """Return the current command's code and its SQL, which is empty for a command without a statement."""
        payload = self._payload or (self._relayed.kept_command if self._relayed else b"")
        if not payload:
            return self._fast_path.exchange.command, self._fast_path.exchange.sql
        if payload[0] in _TEXTS:
            return payload[0], payload[1 : 1 + SHOWN_BYTES]
        return payload[0], self._prepared.text_of(payload) if payload[0] in _EXECUTIONS else b""

    def _state(self, view: View, running: BackendConnection | None, *, held: bool) -> str:
        if self._waits.state:
            return self._waits.state
        if self._relayed is not None and (state := self._relayed.wait_state):
            return state
        if running is None:
            return WAITS_FOR_MAJORITY if held else ""
        if not running.leader:
            return f"Running on {node_name(view.node)}"
        if running.term != view.term or not view.leader:
            return f"Running on the leader of term {running.term}"
        return f"Running on {node_name(view.leader)}"


def _place(view: View, running: BackendConnection | None) -> str:
    if running is None:
        return ""
    if running.leader:
        return "leader"
    return node_name(view.node) if view.elsewhere else "this node"
