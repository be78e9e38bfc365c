"""The proxy keeps privileged accounts from changing the nodes' tables and from taking over a superuser.

MariaDB would allow both. Unlike the classifier's refusals, these depend on the session and on the accounts.
"""

import re
from collections.abc import Iterator, Sequence
from functools import partial

import trio

from wolfscale.mysql.lexer import Token, TokenKind, decode_sql, tokenize
from wolfscale.mysql.own_queries import select
from wolfscale.proxy.cluster.accounts import Account, matched
from wolfscale.proxy.errors import AccountsLost, NoLeader
from wolfscale.proxy.execution.context import SessionContext
from wolfscale.proxy.login.authentication import find_accounts
from wolfscale.proxy.rules.apart import apart
from wolfscale.proxy.rules.digest import MAX_WHOLE_BYTES
from wolfscale.proxy.rules.own_tables import mentions_own_tables, own_tables_refusal
from wolfscale.proxy.rules.refusals import Refusal, statements_in
from wolfscale.proxy.rules.statement import Kind, Statement
from wolfscale.proxy.session.admin.binlog_events import events_refusal

_RETRY_SECONDS = 0.1
_mentions_credentials = re.compile(rb"IDENTIFIED\b", re.IGNORECASE).search
_AFTER_NAME = frozenset({"@", "IDENTIFIED"})
_OF_SUPERUSER = Refusal(
    "only an account with SUPER may change how a superuser logs in; use one, or `wolfscale account password`"
)


async def check_limits(context: SessionContext, statement: Statement, sql: bytes, short: bytes) -> None:
    """Refuse SQL that would change the nodes' own tables, make its account a superuser, or show it the log.

    Args:
        context: the session's context.
        statement: the classification of the SQL.
        sql: the SQL as the client sent it.
        short: the result of `shortened` for that SQL.

    Raises:
        RefusedStatement: the SQL is refused.
        ProxyError, ServerError: the accounts cannot be read now.
    """
    in_system_schema = context.facts.system_schema
    if statement.kind is not Kind.OTHER and not (in_system_schema and statement.kind is Kind.WRITE):
        return
    settings = context.settings
    refusal: Refusal | None = None

    def tokens_of(text: bytes) -> Sequence[Token]:
        return tokenize(decode_sql(text, settings.character_set), settings.mode).tokens

    if not context.facts.is_own and (in_system_schema or mentions_own_tables(short)):
        schema, node_account = (
            context.journal.schema.decode(errors="replace"),
            context.views.current.node_account,
        )
        # Long DML is shortened to what the classification needs, which does not include its table.
        for text in {short, sql[:MAX_WHOLE_BYTES]}:
            tokens = await apart(text, partial(tokens_of, text))
            found = await apart(text, partial(own_tables_refusal, tokens, schema, node_account))
            refusal = refusal or found
    may_identify = refusal is None and _mentions_credentials(short)
    if may_identify and (users := await apart(short, lambda: set(_identified(tokens_of(short))))):
        refusal = await _credentials_refusal(context, users)
    refusal = refusal or await events_refusal(context, statement, short)
    if refusal is not None:
        context.statistics.refused_statements += 1
        raise refusal.error()


async def _credentials_refusal(context: SessionContext, users: set[str]) -> Refusal | None:
    """Return a refusal if one of these user names is a superuser's, and the session's account lacks SUPER.

    MariaDB lets every account with CREATE USER set the password of every other.
    """
    for user in users:
        accounts = await _accounts(context, user)
        if any(each.user == user and each.is_superuser for each in accounts):
            [[current]] = await context.connections.ask_leader(select("CURRENT_USER()"))
            name = (current or b"").decode()
            own = matched(await _accounts(context, name.rpartition("@")[0]), name)
            return None if any(account.has_super for account in own) else _OF_SUPERUSER
    return None


async def _accounts(context: SessionContext, user: str) -> Sequence[Account]:
    """Return the accounts with a user name, and wait for the next leader if the one that has them is lost."""
    connections, until = context.connections, trio.current_time() + context.limits.leader_seconds
    while True:
        try:
            on_leader = not await context.is_login_local()
            return await find_accounts(connections.backends, user, on_leader=on_leader)
        except AccountsLost as error:
            if trio.current_time() >= until:
                raise NoLeader(context.limits.leader_seconds, "its MariaDB is lost") from error
        with connections.waits.interruptible("Waiting for a leader"):
            await trio.sleep(_RETRY_SECONDS)


def _identified(tokens: Sequence[Token]) -> Iterator[str]:
    """Yield the user names to which an ALTER USER or a GRANT in the SQL gives credentials."""
    for statement in statements_in(tokens):
        if statement[0].word not in ("ALTER", "GRANT"):
            continue
        name = None
        for place, token in enumerate(statement[:-1]):
            if token.word in ("USER", "EXISTS", "TO", ",") and statement[place + 1].word not in _AFTER_NAME:
                name = statement[place + 1]
            elif token.word == "IDENTIFIED" and name is not None and name.kind is not TokenKind.SYMBOL:
                yield name.value.encode("latin-1", "replace").decode(errors="replace").rstrip(" ")
