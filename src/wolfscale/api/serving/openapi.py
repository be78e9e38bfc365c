"""This module completes FastAPI's OpenAPI document with the scopes and errors that the gate adds.

The gate refuses requests because of scopes, bodies and headers. No route declares those errors, so FastAPI
cannot know them. They are added here, with the scopes from the same table that the gate reads.
"""

import re
from typing import Any, Final

from fastapi import FastAPI
from fastapi.openapi.utils import get_openapi

from wolfscale.api.serving.scopes import Scope, is_safe, needed_scope

_SECURITY: Final = "token"
_PROBLEM: Final = {"$ref": "#/components/schemas/ProblemBody"}
_METHODS: Final = frozenset({"get", "put", "post", "delete", "options", "head", "patch", "trace"})

DESCRIPTION: Final = """\
Every node accepts all of these requests, and passes on to the leader what only the leader can do.

On the node's own machine, root and the node's Unix user need no token, and other users none for `monitor`.
Otherwise send `Authorization: Bearer TOKEN` with one of the tokens in the file `api-tokens` in a node's data
directory. `x-wolfscale-scope` says which one: each of `monitor`, `read`, `write` and `admin` includes those
before it. From another machine, all but `monitor` need https.

An error response has the form of `ProblemBody`.
"""

_ERRORS: Final[dict[str, tuple[str, str]]] = {
    "401": ("Unauthorized", "The token is missing or unknown."),
    "403": (
        "Forbidden",
        "The token does not allow this request or needs https, the data API is switched off, or the request "
        "comes from a web page of another site.",
    ),
    "408": ("TooSlow", "The body did not arrive in time."),
    "413": ("TooLarge", "The body is longer than `max_body_kb` allows."),
    "415": ("NotJson", "The body's Content-Type is not `application/json`."),
    "431": ("HeadersTooLarge", "The request's line and headers are too long."),
    "500": ("Failed", "The node failed to handle the request; see its log."),
}
# These texts replace FastAPI's default response descriptions.
_PLAIN_DESCRIPTIONS: Final = {
    "Successful Response": "The response.",
    "Unprocessable Entity": "A part of the request is missing or wrong; `field` names it.",
    "Unprocessable Content": "A part of the request is missing or wrong; `field` names it.",
}
_ATTRIBUTE = re.compile(r"(\w+): (.*)")
_ALWAYS: Final = ("403", "431", "500")
_WITH_TOKEN: Final = ("401",)
# The gate reads a body before any route sees the request, whether or not the route needs it.
_WITH_BODY: Final = ("408", "413", "415")


def describe_api(app: FastAPI) -> None:
    """Make the application serve the completed OpenAPI document, which is built on first use."""

    def document() -> dict[str, Any]:
        if app.openapi_schema is None:
            app.openapi_schema = _completed(
                get_openapi(title=app.title, version=app.version, description=DESCRIPTION, routes=app.routes)
            )
        return app.openapi_schema

    app.openapi = document  # type: ignore[method-assign]


def _completed(document: dict[str, Any]) -> dict[str, Any]:
    components = document.setdefault("components", {})
    components["securitySchemes"] = {
        _SECURITY: {"type": "http", "scheme": "bearer", "description": "A token of the cluster."}
    }
    components["responses"] = {
        name: {"description": text, "content": {"application/json": {"schema": _PROBLEM}}}
        for name, text in _ERRORS.values()
    }
    for schema in components.get("schemas", {}).values():
        _describe_fields(schema)
    for path, item in document["paths"].items():
        for method, operation in item.items():
            if method in _METHODS:
                _complete_operation(operation, method.upper(), path)
    return document


def _complete_operation(operation: dict[str, Any], method: str, path: str) -> None:
    scope = needed_scope(method, path)
    operation["x-wolfscale-scope"] = scope.word
    # The empty requirement means that a request from the node's own machine may need no token.
    operation["security"] = [{_SECURITY: []}, {}] if scope is not Scope.NOTHING else []
    statuses = [*_ALWAYS]
    if scope is not Scope.NOTHING:
        statuses += _WITH_TOKEN
    if not is_safe(method):
        statuses += _WITH_BODY
    responses = operation["responses"]
    for response in responses.values():
        description = response.get("description")
        response["description"] = _PLAIN_DESCRIPTIONS.get(description, description)
    if not operation.get("parameters") and "requestBody" not in operation:
        responses.pop("422", None)
    for status in statuses:
        responses.setdefault(status, {"$ref": f"#/components/responses/{_ERRORS[status][0]}"})
    operation["responses"] = dict(sorted(responses.items()))


def _describe_fields(schema: dict[str, Any]) -> None:
    """Move the description of each field from the model's docstring to that field's schema."""
    text, found, attributes = schema.get("description", "").partition("\nAttributes:\n")
    if not found:
        return
    schema["description"] = text.strip()
    properties, described = schema.get("properties", {}), None
    for line in attributes.splitlines():
        match = _ATTRIBUTE.match(line.strip())
        if match and match[1] in properties:
            described = properties[match[1]]
            described.setdefault("description", match[2])
        elif described is not None and line.strip():
            described["description"] += f" {line.strip()}"
