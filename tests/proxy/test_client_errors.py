"""The errors that the proxy makes are documented, and their numbers and states mislead no driver."""

import ast
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.docs.pages import DOCS
from wolfscale import proxy
from wolfscale.mysql.error_numbers import Errno
from wolfscale.proxy.errors import CutInTwo, DivergingProgram, OutcomeUnknown, ProxyError, ResponseLost

USUALLY_CLASS_08 = {
    1040,
    1042,
    1043,
    1047,
    1053,
    1080,
    1081,
    *range(1152, 1162),
    1184,
    1189,
    1190,
    1218,
    1251,
}
"""MySQL Connector/J gives these numbers a state of class 08 when they come with HY000."""

RETRIED_NUMBERS = {1040, 1042, 1205, 1213, 1614} | {1053, 1927, 2006, 2013, 4031}
"""MySqlConnector calls the first transient, and Rails takes the others for a lost connection."""

FINAL_CLASSES = {"HY", "42"}
"""Connector/J reports these classes as neither transient, nor a rollback, nor a lost connection."""

NOT_OF_THE_PROXY = {1020, 1044, 1049, 1129, 1130, 1203, 4151} | {2003, 2006, 2013, 2026}
"""docs/errors.md also has these errors of MariaDB and of drivers, for their causes in a cluster."""


@dataclass(frozen=True, kw_only=True)
class Raised:
    place: str
    errno: Errno
    sqlstate: str
    fatal: bool


def raised_in(source: Path) -> Iterator[Raised]:
    """Yield the errors that a file of the proxy makes for clients."""
    for call in ast.walk(ast.parse(source.read_text(encoding="utf-8"))):
        match call:
            case ast.Call(args=[ast.Attribute(value=ast.Name(id="Errno"), attr=name), state, *_]) if (
                ast.unparse(call.func) in {"ProxyError", "RefusedStatement", "super().__init__"}
            ):
                yield Raised(
                    place=f"{source.name}:{call.lineno}",
                    errno=Errno[name],
                    sqlstate=ast.literal_eval(state),
                    fatal="fatal=True" in map(ast.unparse, call.keywords),
                )


@pytest.fixture(scope="module")
def raised() -> list[Raised]:
    errors = [error for source in Path(proxy.__file__).parent.rglob("*.py") for error in raised_in(source)]
    assert len({error.errno for error in errors}) > 20
    return errors


@pytest.fixture(scope="module")
def documented() -> list[tuple[int, str]]:
    """Return the number of each row of docs/errors.md, and its SQLSTATE or "" if it shows none."""
    page = (DOCS / "errors.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| (\d+)(?: \((\w+)\))? \|", page, re.MULTILINE)
    return [(int(number), state) for number, state in rows]


def test_page_of_errors_has_those_that_the_proxy_raises_in_order(
    raised: list[Raised], documented: list[tuple[int, str]]
) -> None:
    numbers = [number for number, _ in documented]
    assert set(numbers) == {error.errno for error in raised} | NOT_OF_THE_PROXY
    assert numbers == sorted(numbers)


def test_page_of_errors_shows_only_states_that_the_proxy_sends(
    raised: list[Raised], documented: list[tuple[int, str]]
) -> None:
    shown = {(number, state) for number, state in documented if state}
    assert shown
    assert shown <= {(error.errno, error.sqlstate) for error in raised}


def test_error_that_looks_like_a_lost_connection_ends_the_session(raised: list[Raised]) -> None:
    lost = [
        error
        for error in raised
        if error.sqlstate.startswith("08")
        or (error.sqlstate == "HY000" and error.errno in USUALLY_CLASS_08)
        or error.errno in (Errno.SERVER_SHUTDOWN, Errno.CONNECTION_KILLED)
    ]
    # MariaDB itself responds to an unknown command with 08S01, and keeps the connection.
    assert [(error.errno, error.sqlstate) for error in lost if not error.fatal] == [(1047, "08S01")]


def test_state_of_a_rollback_goes_with_the_number_of_a_deadlock(raised: list[Raised]) -> None:
    """Connector/J looks at the state, Rails and MySqlConnector at the number: all must retry alike."""
    rollbacks = [error for error in raised if error.sqlstate.startswith("40") or error.errno == 1213]
    assert {(error.errno, error.sqlstate) for error in rollbacks} == {(1213, "40001")}


def test_state_is_of_a_class_that_connector_j_knows(raised: list[Raised]) -> None:
    """MariaDB Connector/J reports any other as a transient error of the connection."""
    known = {"08", "25", "28", "40", *FINAL_CLASSES}
    assert {error.sqlstate for error in raised if error.sqlstate[:2] not in known} == {"70100"}


@pytest.mark.parametrize(
    "error",
    [OutcomeUnknown(""), ResponseLost(), CutInTwo(), DivergingProgram("")],
    ids=lambda error: type(error).__name__,
)
def test_error_of_a_statement_that_may_have_committed_invites_no_retry(error: ProxyError) -> None:
    assert error.sqlstate[:2] in FINAL_CLASSES
    assert error.errno not in RETRIED_NUMBERS | USUALLY_CLASS_08
