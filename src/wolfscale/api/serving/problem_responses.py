"""These exception handlers give every failure of a route the body of `problems.ProblemBody`."""

from fastapi import FastAPI, Request
from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse
from starlette.exceptions import HTTPException

from wolfscale.api.problems import Problem, internal_error, invalid_request


def respond_with_problems(app: FastAPI) -> None:
    """Install the exception handlers that turn every failure of a request into a `ProblemBody`."""
    app.add_exception_handler(Problem, _on_problem)
    app.add_exception_handler(RequestValidationError, _on_invalid)
    app.add_exception_handler(HTTPException, _on_http_error)
    app.add_exception_handler(Exception, _on_failure)


def problem_response(problem: Problem) -> JSONResponse:
    """Return the JSON error response for a problem."""
    return JSONResponse(problem.body.model_dump(), status_code=problem.status, headers=problem.headers)


def _on_problem(_request: Request, error: Exception) -> JSONResponse:
    assert isinstance(error, Problem)
    return problem_response(error)


def _on_invalid(_request: Request, error: Exception) -> JSONResponse:
    assert isinstance(error, RequestValidationError)
    return problem_response(invalid_request(error.errors()[0]))


def _on_failure(_request: Request, _error: Exception) -> JSONResponse:
    """Respond with a generic 500 to a bug; only the log gets the exception, which may hold private data."""
    return problem_response(internal_error())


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
