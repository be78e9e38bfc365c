"""A statement runs on the node that `wolfscale_node` names, or fails: no other node stands in for that one.

The session has a third connection for this, which is read-only and never pooled. Nothing here waits for a
leader or for the server to catch up.

The local connection would not do, since the session's views, and so its consistency, belong to its node.
"""

import trio

from wolfscale.mysql.errors import ConnectionLost, RemoteProtocolError, ServerError
from wolfscale.proxy.backend.connection import READ_ONLY, ROLLBACK, BackendConnection
from wolfscale.proxy.backend.login import log_in
from wolfscale.proxy.backend.requests import Request
from wolfscale.proxy.cluster.backends import Backends
from wolfscale.proxy.cluster.node_names import node_name
from wolfscale.proxy.errors import ControlLost, NodeUnavailable, NotOnChosenNode
from wolfscale.proxy.execution.connections import ChosenNode
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.execution.runner import Runner
from wolfscale.proxy.rules.statement import Kind, Statement
from wolfscale.proxy.sql.node_choice import LOCAL_NODE


async def run_on_chosen_node(runner: Runner, statement: Statement, request: Request, sql: bytes) -> None:
    """Run a statement on the chosen node's server, and respond to the client.

    Raises: see `Executor.execute`.
    """
    context = runner.context
    connections, name = context.connections, context.facts.chosen_node
    connections.check_alive()
    if not connections.credentials.reopens:
        raise NotOnChosenNode("the proxy cannot repeat this session's login on another connection")
    try:
        connection = await _ready_connection(context, name, statement)
        await runner.run_on(connection, statement, request, sql)
    except trio.TooSlowError as error:
        raise NodeUnavailable(name, f"no response came within {context.limits.open_seconds:g} s") from error
    except (OSError, ConnectionLost, RemoteProtocolError, ControlLost) as error:
        await connections.drop_chosen()
        connections.check_alive()
        raise NodeUnavailable(name, f"its MariaDB cannot be reached or is not ready ({error})") from error
    if not context.facts.autocommit:
        # The metadata locks of an open transaction would keep a follower from applying DDL.
        try:
            await connection.run((ROLLBACK,))
        except ConnectionLost, RemoteProtocolError, ServerError:
            await connections.drop_chosen()


async def _ready_connection(context: SessionContext, name: str, statement: Statement) -> BackendConnection:
    """Return a read-only connection to a node's server that has the session's settings."""
    connections = context.connections
    known = connections.chosen
    if known is not None and not (known.asked == name and known.connection.is_alive()):
        await connections.drop_chosen()
    try:
        with (
            connections.waits.interruptible(f"Connecting to {name}"),
            trio.fail_after(context.limits.open_seconds),
        ):
            chosen = connections.chosen = connections.chosen or await _open(context, name)
            await connections.bring_up_to_date(chosen.connection)
            if statement.kind is not Kind.DIAGNOSTICS:
                # A view's function may have changed the mode, and the leader's server has no other guard.
                await chosen.connection.run((READ_ONLY,))
    except BaseException:
        await connections.drop_chosen()  # a response may be outstanding
        raise
    return chosen.connection


async def _open(context: SessionContext, asked: str) -> ChosenNode:
    backends, credentials = context.connections.backends, context.connections.credentials
    name, address = await _find(backends, asked)
    if address:
        stream = await backends.open_member(address, credentials.proxy_header)
    elif backends.views.current.database_ready or backends.views.current.inspectable:
        stream = await backends.open_local(credentials.proxy_header)
    else:
        raise NodeUnavailable(name, "its MariaDB is not ready")
    connection = await log_in(stream, credentials, leader=False, term=backends.views.current.term)
    return ChosenNode(asked=asked, name=name, address=address, connection=connection)


async def _find(backends: Backends, asked: str) -> tuple[str, str]:
    """Return the name and peer address of a chosen node; the address of the proxy's own node is ""."""
    view = backends.views.current
    own = "" if view.elsewhere else node_name(view.node)
    names = (asked, own) if asked == LOCAL_NODE else (asked,)
    found = [member for member in await backends.node.members() if member["Name"] in names]
    if len(found) > 1:
        raise NodeUnavailable(asked, "that name matches several members")
    if not found:
        is_standalone = asked == LOCAL_NODE and view.elsewhere
        why = "a standalone proxy has no server of its own" if is_standalone else "no member has that name"
        raise NodeUnavailable(asked, why)
    [member] = found
    return member["Name"], "" if member["Name"] == own else member["Address"]
