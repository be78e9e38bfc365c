"""Request bodies are parsed as strict JSON: no digit is lost, and duplicate names and NaN are refused."""

import json
from collections import Counter
from collections.abc import Callable, Coroutine
from decimal import Decimal, InvalidOperation
from typing import Any

from fastapi import Request, Response
from fastapi.routing import APIRoute

from wolfscale.api.problems import Problem


def parse_json(body: bytes) -> Any:
    """Parse a body as JSON; numbers with a fraction or an exponent become `Decimal`.

    Raises:
        Problem: 400, with the place at which the body stops being JSON.
    """
    try:
        return json.loads(
            body.decode("utf-8-sig"),  # a file from an editor may begin with a byte-order mark
            parse_float=Decimal,
            parse_constant=_refuse_constant,
            object_pairs_hook=_object,
        )
    except json.JSONDecodeError as error:
        where = f"line {error.lineno}, column {error.colno}"
        raise _bad(f"the body is not valid JSON: {error.msg} at {where}") from error
    except UnicodeDecodeError as error:
        raise _bad(f"the body is not valid JSON: invalid UTF-8 at byte {error.start}") from error
    except RecursionError as error:
        raise _bad("the body is nested too deeply") from error
    except InvalidOperation as error:
        raise _bad("the body has a number whose exponent is too large") from error
    except ValueError as error:
        raise _bad(f"the body is not usable JSON: {error}") from error


def _bad(message: str) -> Problem:
    return Problem(400, "bad_json", message, field="body")


def _refuse_constant(text: str) -> None:
    raise ValueError(f"JSON does not allow {text}")


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) != len(pairs):
        [(twice, _)] = Counter(name for name, _ in pairs).most_common(1)
        raise ValueError(f"the name {twice!r} appears twice in one object")
    return found


class _StrictRequest(Request):
    parsed: Any = None

    async def json(self) -> Any:
        return self.parsed


class StrictJsonRoute(APIRoute):
    """This route class parses request bodies with `parse_json` instead of FastAPI's parser."""

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        """Return a handler that parses the body strictly before FastAPI validates it."""
        handle = super().get_route_handler()

        async def strict(request: Request) -> Response:
            request = _StrictRequest(request.scope, request.receive)
            body = await request.body()
            if not body:
                raise _bad("the body is empty: send a JSON object")
            content_type = request.headers.get("content-type", "").partition(";")[0].strip().lower()
            if content_type != "application/json":
                raise Problem(
                    415,
                    "unsupported_media_type",
                    f"the body's Content-Type is {content_type or 'missing'}: send JSON with "
                    "Content-Type: application/json",
                    field="Content-Type",
                )
            request.parsed = parse_json(body)
            if isinstance(request.parsed, Decimal):
                # FastAPI would take it for an object that has none of the optional fields.
                raise _bad("the body is a number: send a JSON object")
            return await handle(request)

        return strict if self.body_field is not None else handle
