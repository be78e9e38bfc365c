"""Every failed request gets the same JSON error body; routes raise `Problem` to send it."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final

from pydantic import BaseModel

from wolfscale.api.errors import ApiError
from wolfscale.api.switching import ClusterChangeFailed
from wolfscale.common.reports.wording import counted

_WANTED: Final[Mapping[str, str]] = {
    "string": "a string",
    "int": "an integer",
    "bool": "true or false",
    "dict": "an object",
    "model_attributes": "an object",
    "model": "an object",
    "list": "a list",
}
_FOR_A_PATTERN: Final[Mapping[str, str]] = {
    "after": 'must be the GTID of a write, as in "0-1-38"',
    "Idempotency-Key": "must be visible ASCII characters without spaces",
}


class ProblemBody(BaseModel):
    """Every error response has this body.

    Attributes:
        error: a machine-readable error code, e.g. `unknown_column`.
        message: a description of what happened and what to do next.
        field: the part of the request that is wrong, as in `values.email`; None if no single part is.
        errno: MariaDB's own error number, unchanged, if the error is MariaDB's.
        sqlstate: MariaDB's SQLSTATE, unchanged, if the error is MariaDB's.
    """

    error: str
    message: str
    field: str | None = None
    errno: int | None = None
    sqlstate: str | None = None


class Problem(ApiError):
    """A route raises a problem to respond with a `ProblemBody` and an HTTP error status.

    Attributes:
        status: the HTTP status, 400 to 599.
        body: the response body.
        headers: additional response headers.
    """

    def __init__(
        self,
        status: int,
        error: str,
        message: str,
        *,
        field: str | None = None,
        errno: int | None = None,
        sqlstate: str | None = None,
        headers: dict[str, str] | None = None,
    ) -> None:
        self.status = status
        self.body = ProblemBody(error=error, message=message, field=field, errno=errno, sqlstate=sqlstate)
        self.headers = headers or {}
        super().__init__(message)


@contextmanager
def asking[Service](service: Service | None, field: str) -> Iterator[Service]:
    """Yield a service of the cluster, and raise a problem if the node has none yet or a change fails.

    The problem blames `field` if the request names something unknown.
    """
    if service is None:
        raise Problem(503, "starting", "this node is starting; try again")
    try:
        yield service
    except ClusterChangeFailed as error:
        blamed = field if error.status == 404 else None
        raise Problem(error.status, error.word, str(error), field=blamed) from error


def internal_error() -> Problem:
    """Return the problem for a bug, which says nothing of it."""
    return Problem(500, "internal_error", "the node failed to handle this request: see its log")


def invalid_request(detail: Mapping[str, Any]) -> Problem:
    """Return the problem for a pydantic error."""
    where, message = describe(detail)
    return Problem(422, "invalid_request", message, field=where or None)


def describe(detail: Mapping[str, Any]) -> tuple[str, str]:
    """Return the request field that a pydantic error concerns, as in `values.email`, and a message."""
    # The first element of `loc` names the part of the request: body, query, path or header.
    where = ".".join(str(part) for part in detail["loc"][1:])
    return where, f"{where or 'the body'} {_complaint(where, detail)}"


def _complaint(where: str, detail: Mapping[str, Any]) -> str:
    kind, context = str(detail["type"]), detail.get("ctx", {})
    for ending in ("_type", "_parsing", "_from_float"):
        wanted = _WANTED.get(kind.removesuffix(ending)) if kind.endswith(ending) else None
        if wanted is not None:
            return f"must be {wanted}"
    match kind:
        case "missing":
            return "is missing"
        case "extra_forbidden":
            return "is unknown: /docs lists what this request takes"
        case "too_short" | "string_too_short":
            return "must not be empty"
        case "too_long":
            return (
                f"must have at most {counted(context['max_length'], 'element')}, not "
                f"{context['actual_length']}"
            )
        case "string_unicode":
            return "must be valid Unicode, but has an unpaired surrogate"
        case "string_too_long":
            return f"must have at most {context['max_length']} characters"
        case "greater_than_equal":
            return f"must be at least {context['ge']}"
        case "less_than_equal":
            return f"must be at most {context['le']}"
        case "enum":
            return f"must be {context['expected']}"
        case "union_tag_not_found":
            return f"has no {context['discriminator']}"
        case "union_tag_invalid":
            return f"has an unknown {context['discriminator']}: it must be one of {context['expected_tags']}"
        case "string_pattern_mismatch" if where in _FOR_A_PATTERN:
            return _FOR_A_PATTERN[where]
        case "value_error":
            return f"cannot be used: {context['error']}"
    return f"cannot be used: {detail['msg']}"
