"""Ten times a request takes no more than ten times the bytecodes and the memory to parse or to refuse."""

import contextlib
import json

import pytest
from pydantic import ValidationError

from tests.support.growth import FACTOR, assert_linear, counted
from wolfscale.api.bodies import parse_body
from wolfscale.api.data.messages import DataRequest
from wolfscale.api.data.requests import parse
from wolfscale.api.problems import Problem
from wolfscale.api.routes.leader import LeaderRequest
from wolfscale.api.routes.members import RemovalRequest
from wolfscale.api.verification import AcceptRequest, RepairRequest, VerifyRequest
from wolfscale.cluster.http_sql.summary import summarize

SMALL = 90
MAX_BYTES_A_BYTE = 20
"""Python's objects for a short name and its value take so many times their JSON."""


def fields(count):
    return {f"field{number}": number for number in range(count)}


def insert(**more):
    return {"kind": "insert", "table": "t", "values": {"a": 1}, **more}


REQUESTS = {
    "columns": ("/write/insert", lambda n: {"table": "t", "values": fields(n)}),
    "writes": ("/write/batch", lambda n: {"writes": [insert()] * n}),
    "parameters": ("/query", lambda n: {"sql": "SELECT 1", "parameters": list(range(n))}),
    "named parameters": ("/query", lambda n: {"sql": "SELECT 1", "parameters": fields(n)}),
}
REFUSED = {
    **{path: (path, fields) for path in ("/query", "/write/insert", "/write/batch", "/write/ddl")},
    "unknown fields of a write": ("/write/batch", lambda n: {"writes": [insert(**fields(n))]}),
    "wrong writes": ("/write/batch", lambda n: {"writes": [insert(table=n, field=n)] * n}),
    "too many parameters": ("/query", lambda n: {"sql": "SELECT 1", "parameters": fields(n + 10_000)}),
}
OF_NODE = [
    *((model, fields) for model in (LeaderRequest, RemovalRequest, VerifyRequest, RepairRequest)),
    (AcceptRequest, lambda n: {"ids": list(range(10_000, 10_000 + n))}),
    (RepairRequest, lambda n: {"tables": [{"unknown field": n}] * n}),
]


def cost_of_request(path, value):
    request = DataRequest(path=path, body=json.dumps(value).encode())
    with counted() as cost, contextlib.suppress(Problem):
        parse(request)
    return cost


@pytest.mark.parametrize("kind", [*REQUESTS, *REFUSED])
def test_request_grows_no_faster_than_its_body(kind):
    path, make = (REQUESTS | REFUSED)[kind]
    cost_of_request(path, make(1))
    assert_linear(cost_of_request(path, make(SMALL)), cost_of_request(path, make(SMALL * FACTOR)))


@pytest.mark.parametrize("kind", REFUSED)
def test_refusal_takes_little_more_than_the_parsed_body(kind):
    path, make = REFUSED[kind]
    request = DataRequest(path=path, body=json.dumps(make(5000)).encode())
    with counted(bytecodes=False) as cost, pytest.raises(Problem) as refused:
        parse(request)
    assert refused.value.body.error == "invalid_request"
    assert cost.peak_bytes < MAX_BYTES_A_BYTE * len(request.body)


@pytest.mark.parametrize(("model", "make"), OF_NODE)
def test_administrative_request_gets_few_errors_for_many_faults(model, make):
    with pytest.raises(ValidationError) as refused:
        model.model_validate(parse_body(json.dumps(make(500)).encode()))
    assert refused.value.error_count() < 5


@pytest.mark.parametrize(
    "make",
    [
        lambda n: f"SELECT 1 FROM t WHERE (a, b) IN ({','.join(['(?,?)'] * n)})",
        lambda n: f"SELECT {', '.join(f':p{number}' for number in range(n))}",
        lambda n: f"{'(' * n}SELECT 1{')' * n}",
        lambda n: f"CREATE PROCEDURE p() BEGIN {'DO (1); ' * n}END",
        lambda n: f"DROP {'DATABASE IF EXISTS ' * n}",
    ],
)
def test_summary_grows_no_faster_than_its_sql(make):
    costs = []
    for size in (1, SMALL, SMALL * FACTOR):
        with counted() as cost:
            summarize(make(size))
        costs.append(cost)
    assert_linear(*costs[1:])
