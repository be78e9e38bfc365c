"""A request is attempted again where the proxy invites its clients to, since the client's program is ours."""

from collections.abc import Awaitable, Callable

import trio

from wolfscale.api.data import idempotency
from wolfscale.api.data.gateway import (
    NoLeaderError,
    OutcomeUnknown,
    Purpose,
    ServersLost,
    SqlGateway,
    SqlSession,
)
from wolfscale.api.data.sql_problems import CONFLICTS, RETRY_AFTER, UNKNOWN_DATABASE, problem_of
from wolfscale.api.errors import ApiError
from wolfscale.api.problems import Problem
from wolfscale.common.reports.deadly_statements import MAX_LOST_SERVERS
from wolfscale.mysql.errors import ConnectionLost, ServerError

CONFLICT_RETRIES = 5
_CONFLICT_PAUSE_SECONDS = 0.02


class _UsedSession(ApiError):
    """The request could see what another has left in its session."""


def keep_apart(session: SqlSession) -> None:
    """Give the running request a session that no other uses, before or after; this may restart it."""
    session.is_spent = True
    if not session.is_new:
        raise _UsedSession


async def run_attempts[Result](
    gateway: SqlGateway,
    purpose: Purpose,
    attempt: Callable[[SqlSession], Awaitable[Result]],
    *,
    field: str | None = None,
    retries_unknown: bool = False,
) -> Result:
    """Run a request until it succeeds, is refused, or has an unknown outcome.

    Args:
        gateway: the source of sessions.
        purpose: the settings of the session.
        attempt: the work; it must leave nothing behind when it raises `ConnectionLost` or `ServerError`.
        field: the part of the request that MariaDB's errors concern.
        retries_unknown: true to retry after `OutcomeUnknown` as well.

    Raises:
        Problem: the error response for the client.
    """
    conflicts = losses = 0
    new, unknown = False, None
    while True:
        try:
            async with gateway.session(purpose, new=new) as session:
                return await attempt(session)
        except _UsedSession:
            new = True
        except (OutcomeUnknown, ConnectionLost) as error:
            unknown = error if isinstance(error, OutcomeUnknown) else unknown
            new, losses = True, losses + 1
            if losses >= MAX_LOST_SERVERS or (unknown and not retries_unknown):
                problem = Problem(
                    503, "connection_lost", f"nothing was changed ({error}): try again", headers=RETRY_AFTER
                )
                raise _unless_unknown(problem, unknown, retries_unknown) from error
        except ServersLost as error:
            problem = Problem(500, "servers_lost", f"nothing was changed. {error}")
            if unknown or error.may_be_committed:
                problem = Problem(
                    504, "outcome_unknown", f"whether the change is committed is unknown. {error}"
                )
            raise problem from error
        except NoLeaderError as error:
            raise _unless_unknown(_no_leader(error, purpose), unknown, retries_unknown) from error
        except ServerError as error:
            conflicts += 1
            if error.errno not in CONFLICTS or conflicts > CONFLICT_RETRIES:
                problem = problem_of(error, field="database" if error.errno == UNKNOWN_DATABASE else field)
                raise _unless_unknown(problem, unknown, retries_unknown) from error
            await trio.sleep(_CONFLICT_PAUSE_SECONDS)


def _unless_unknown(problem: Problem, unknown: OutcomeUnknown | None, retry_is_safe: bool) -> Problem:
    """Return a problem that says that nothing was done, unless an attempt may have been committed."""
    return problem if unknown is None else unknown_problem(str(unknown), retry_is_safe=retry_is_safe)


def unknown_problem(reason: str, *, retry_is_safe: bool) -> Problem:
    """Return the error response for a write whose outcome is unknown."""
    advice = (
        f"send it again with the same {idempotency.HEADER}: it is executed only once"
        if retry_is_safe
        else f"check the data before you send it again; an {idempotency.HEADER} would make a retry safe"
    )
    return Problem(
        504, "outcome_unknown", f"{reason}, so whether the change is committed is unknown; {advice}"
    )


def _no_leader(error: NoLeaderError, purpose: Purpose) -> Problem:
    message = (
        f"no node accepts writes now, so nothing was changed ({error}): try again"
        if purpose.consistency is None
        else f"no leader has confirmed or run the query ({error}): ask another node or try again, or read "
        'rows that may be old with "consistency": "eventual"'
    )
    return Problem(503, "no_leader", message, headers=RETRY_AFTER)
