"""A request of the wrong form is told what is wrong in words that need no knowledge of Python."""

from typing import Any

import pytest
from pydantic import BaseModel, TypeAdapter, ValidationError

from wolfscale.api.data.query_models import QueryRequest
from wolfscale.api.data.write_models import BatchRequest, InsertRequest, UpdateRequest
from wolfscale.api.problems import describe


@pytest.mark.parametrize(
    ("model", "body", "expected"),
    [
        (QueryRequest, {}, "sql is missing"),
        (QueryRequest, [], "the body must be an object"),
        (QueryRequest, {"sql": 5}, "sql must be a string"),
        (QueryRequest, {"sql": ""}, "sql must not be empty"),
        (QueryRequest, {"sql": "x" * 70_000}, "sql must have at most 65536 characters"),
        (QueryRequest, {"sql": "x", "SQL": "x"}, "SQL is unknown: /docs lists what this request takes"),
        (QueryRequest, {"sql": "x", "max_rows": "many"}, "max_rows must be an integer"),
        (QueryRequest, {"sql": "x", "max_rows": 1.5}, "max_rows must be an integer"),
        (QueryRequest, {"sql": "x", "max_rows": 0}, "max_rows must be at least 1"),
        (QueryRequest, {"sql": "x", "timeout_ms": 60_001}, "timeout_ms must be at most 60000"),
        (QueryRequest, {"sql": "x", "after": "now"}, 'after must be the GTID of a write, as in "0-1-38"'),
        (QueryRequest, {"sql": "x", "database": ""}, "database must not be empty"),
        (QueryRequest, {"sql": "x", "rows": "lists"}, "rows must be 'objects' or 'arrays'"),
        (QueryRequest, {"sql": "\ud800"}, "sql must be valid Unicode"),
        (InsertRequest, {"table": "t", "values": [1]}, "values must be an object"),
        (UpdateRequest, {"table": "t", "set": {}, "where_key": {"id": 1}}, "set must not be empty"),
        (BatchRequest, {"writes": []}, "writes must not be empty"),
        (BatchRequest, {"writes": {}}, "writes must be a list"),
        (BatchRequest, {"writes": [{"table": "t"}]}, "writes.0 has no 'kind'"),
        (
            BatchRequest,
            {"writes": [{"kind": "upsert"}]},
            "writes.0 has an unknown 'kind': it must be one of 'insert', 'update', 'delete'",
        ),
        (BatchRequest, {"writes": [{}] * 1001}, "writes must have at most 1000 elements, not 1001"),
    ],
)
def test_complaint_names_the_field_and_what_it_takes(
    model: type[BaseModel], body: Any, expected: str
) -> None:
    with pytest.raises(ValidationError) as refused:
        TypeAdapter(model).validate_python(body)
    first = refused.value.errors()[0]
    _, sentence = describe({**first, "loc": ("body", *first["loc"])})
    assert sentence.startswith(expected)
