"""Request bodies are parsed as strict JSON: no digit is lost, and duplicate names and NaN are refused."""

import json
from collections import Counter
from decimal import Decimal, InvalidOperation
from typing import Any

from pydantic import BaseModel, ConfigDict, model_validator

from wolfscale.api.problems import Problem


class Body(BaseModel):
    """An object in a request's body has no unknown field."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    @model_validator(mode="before")
    @classmethod
    def _drop_further_unknown(cls, given: Any) -> Any:
        """Keep only one of many unknown fields, since pydantic would build an error for each."""
        fields = cls.__pydantic_fields__
        if not isinstance(given, dict) or len(given) <= len(fields):
            return given
        unknown = next(name for name in given if name not in fields)
        return {name: given[name] for name in (*fields, unknown) if name in given}


def parse_body(body: bytes) -> Any:
    """Parse the body of a request that needs a JSON object.

    Raises:
        Problem: 400, it is empty, no JSON, or a number.
    """
    if not body:
        raise _bad("the body is empty: send a JSON object")
    if isinstance(parsed := parse_json(body), Decimal):
        # FastAPI would take it for an object that has none of the optional fields.
        raise _bad("the body is a number: send a JSON object")
    return parsed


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
