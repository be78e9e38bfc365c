"""The proxy passes an administrator's SET GLOBAL to the leader's node, which has the privilege for it."""

from wolfscale.mysql.error_numbers import Errno
from wolfscale.mysql.errors import ServerError
from wolfscale.mysql.own_queries import select
from wolfscale.mysql.privileges import ADMINISTRATOR_PRIVILEGES
from wolfscale.proxy import audit_trail
from wolfscale.proxy.errors import ControlLost, ProxyError
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.rules.delegated_variables import DELEGATED, WITHOUT_SUPER, delegated_value
from wolfscale.proxy.rules.statement import Statement
from wolfscale.proxy.sql.set_statement import Scope

# An account that may read the schema `mysql` gets the rows of all accounts.
_ASK_PRIVILEGES = select(
    "CURRENT_USER()",
    "grantee",
    "privilege_type",
    rest="FROM information_schema.user_privileges WHERE is_grantable = 'YES'",
    limit=1 << 20,
    reads_tables=True,
)


async def delegate_globals(context: SessionContext, statement: Statement) -> bool:
    """Have the node run an administrator's SET GLOBAL; return false if the session must run it itself.

    Raises:
        ProxyError: the statement has a form that the node does not run, or the node did not confirm it.
        ServerError: MariaDB refuses a value.
    """
    names = {item.name.lower() for item in statement.assignments if item.scope is Scope.GLOBAL} & DELEGATED
    # A SET needs the DDL marker only if it is malformed or comes with DDL; MariaDB responds to those.
    if not names or statement.needs_marker:
        return False
    # Events that are due start with the scheduler, so the node first records that they may have run.
    switches_events = (
        "event_scheduler" in names
        and statement.one_result
        and all(delegated_value(item) is not None for item in statement.assignments)
    )
    if not await _needs_node(context, even_with_super=switches_events):
        return False
    values: dict[str, str] = {}
    for item in statement.assignments:
        value = delegated_value(item)
        if value is not None and statement.one_result:
            values[item.name.lower()] = value
        elif names <= WITHOUT_SUPER:
            return False
        else:
            raise ProxyError(
                Errno.SPECIFIC_ACCESS_DENIED_ERROR,
                "42000",
                f"Without SUPER, an administrator can set {min(names - WITHOUT_SUPER)} only to a constant: "
                "send the SET GLOBAL as a statement of its own, with a literal value and no other variable",
            )
    connections = context.connections
    term, user = (await connections.leader()).term, connections.user_name
    header = connections.credentials.proxy_header
    audit_trail.action(audit_trail.SETS_GLOBALS, user, header, variables=" ".join(values))
    try:
        refusal = await connections.backends.node.change_settings(term=term, values=values, user=user)
    except ControlLost as error:
        raise ProxyError(
            Errno.UNKNOWN_ERROR,
            "HY000",
            f"The cluster has not confirmed the setting ({error}): run the statement again, after any "
            "upgrade of the nodes is complete",
        ) from error
    if refusal:
        raise ServerError(*refusal)
    return True


async def _needs_node(context: SessionContext, *, even_with_super: bool) -> bool:
    """Return whether the leader's MariaDB knows the session's account as an administrator without SUPER."""
    rows = await context.connections.ask_leader(_ASK_PRIVILEGES)
    held = {privilege for account, grantee, privilege in rows if grantee == _as_grantee(account or b"")}
    is_administrator = all(name.encode() in held for name in ADMINISTRATOR_PRIVILEGES)
    return is_administrator and (even_with_super or b"SUPER" not in held)


def _as_grantee(account: bytes) -> bytes:
    user, _, host = account.rpartition(b"@")
    return b"'%b'@'%b'" % (user, host)
