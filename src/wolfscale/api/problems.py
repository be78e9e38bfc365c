"""How a request fails: one JSON form for all routes, and the exception that carries it."""

from collections.abc import Mapping
from typing import Any, Final

from fastapi import FastAPI, Request
from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse
from pydantic import BaseModel
from starlette.exceptions import HTTPException

from wolfscale.api.errors import ApiError
from wolfscale.api.switching import ClusterChangeFailed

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
    "Idempotency-Key": "must be visible ASCII characters without blanks",
}


class ProblemBody(BaseModel):
    """What every answer that is no success holds.

    Attributes:
        error: a word for programs, e.g. `unknown_column`.
        message: what happened, to what, and what to do next.
        field: the part of the request that is wrong, as in `values.email`; None when it is none.
        errno: MariaDB's own error number, unchanged, when it is MariaDB's error.
        sqlstate: likewise.
    """

    error: str
    message: str
    field: str | None = None
    errno: int | None = None
    sqlstate: str | None = None


class Problem(ApiError):
    """Raised in a route, answered as `ProblemBody` with its status.

    Attributes:
        status: the HTTP status, 400 to 599.
        body: what the client reads.
        headers: further headers of the answer.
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


def change_problem(error: ClusterChangeFailed, field: str) -> Problem:
    """What is answered when the cluster was not changed; the field is wrong if it names no member."""
    return Problem(error.status, error.word, str(error), field=field if error.status == 404 else None)


def answer_problems(app: FastAPI) -> None:
    """Have every failure of a request answered in the one form."""
    app.add_exception_handler(Problem, _on_problem)
    app.add_exception_handler(RequestValidationError, _on_invalid)
    app.add_exception_handler(HTTPException, _on_http_error)
    app.add_exception_handler(Exception, _on_failure)


def problem_response(problem: Problem) -> JSONResponse:
    """The answer to a request that failed with this."""
    return JSONResponse(problem.body.model_dump(), status_code=problem.status, headers=problem.headers)


def _on_problem(_request: Request, error: Exception) -> JSONResponse:
    assert isinstance(error, Problem)
    return problem_response(error)


def _on_invalid(_request: Request, error: Exception) -> JSONResponse:
    assert isinstance(error, RequestValidationError)
    where, message = describe(error.errors()[0])
    return problem_response(Problem(422, "invalid_request", message, field=where or None))


def _on_failure(_request: Request, _error: Exception) -> JSONResponse:
    """A mistake of ours, which the log gets; its text may hold what is none of the client's business."""
    return problem_response(
        Problem(500, "internal_error", "the node failed to answer this: its log says why")
    )


def _on_http_error(request: Request, error: Exception) -> JSONResponse:
    assert isinstance(error, HTTPException)
    word = str(error.detail).lower().replace(" ", "_")
    headers = dict(error.headers or {})
    message = str(error.detail)
    if error.status_code == 404:
        message = f"there is no {request.url.path} here: /docs lists all requests"
    elif error.status_code == 405:
        message = f"{request.url.path} takes {headers.get('Allow', 'another method')}, not {request.method}"
    return problem_response(Problem(error.status_code, word, message, headers=headers))


def describe(detail: Mapping[str, Any]) -> tuple[str, str]:
    """Return the part of the request that pydantic complains about, as in `values.email`, and a sentence."""
    # The first part says where in the request it was: body, query, path or header.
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
            return f"must have at most {context['max_length']} elements, not {context['actual_length']}"
        case "string_unicode":
            return "must be Unicode: it holds half of a surrogate pair"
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
