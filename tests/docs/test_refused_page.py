"""The page of refused statements names all that the proxy refuses, and nothing that it allows."""

import importlib
import re

import pytest

from tests.docs.pages import DOCS, cells
from tests.support.paths import ROOT
from wolfscale.mysql.ddl import table_engines
from wolfscale.mysql.lexer import LexerMode
from wolfscale.proxy.rules import global_variables, refusals
from wolfscale.proxy.rules.classifier import Classifier
from wolfscale.proxy.rules.refusals import Refusal

PAGE = (DOCS / "refused.md").read_text(encoding="utf-8")


def rows(heading: str) -> list[tuple[list[str], str]]:
    """Return what each row of a section has in backticks, and the pattern for its part of the message."""
    section = PAGE.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    table = [cells(line) for line in section.splitlines() if line.startswith("| ")]
    return [
        (re.findall("`([^`]+)`", what), ".*".join(map(re.escape, why.split("…"))) + "$")
        for what, why in table
        if why != "why"
    ]


def statement_for(name: str, example: str) -> str:
    """Return the statement that a name stands for in the row of an example."""
    if name.islower():
        return re.sub(r"\w+(?= = )", name.replace("*", "any"), example)
    return re.sub(r"(?<=ENGINE=)\w+", name, example) if "ENGINE=" in example and " " not in name else name


ALWAYS, SOMETIMES = rows("Refused for every account"), rows("Refused in some sessions")
STATEMENTS = {statement_for(name, names[0]): why for names, why in ALWAYS for name in names}


def defined_refusals() -> set[Refusal]:
    source = ROOT / "src"
    modules = (
        importlib.import_module(".".join(file.relative_to(source).with_suffix("").parts))
        for file in source.rglob("*.py")
        if " = Refusal(" in file.read_text(encoding="utf-8")
    )
    return {value for module in modules for value in vars(module).values() if isinstance(value, Refusal)}


@pytest.mark.parametrize("sql", STATEMENTS)
def test_all_that_a_row_names_is_refused_for_its_reason(sql: str) -> None:
    refusal = Classifier(node_account="wolfscale").classify(sql.encode(), LexerMode()).refusal
    assert refusal is not None
    assert re.search(STATEMENTS[sql], refusal.reason)


def test_each_refused_variable_is_named() -> None:
    families = (*refusals._FAMILIES, *global_variables.REFUSED_FAMILIES)
    refused = {*refusals.REFUSED_VARIABLES, *global_variables.REFUSED_GLOBALS}
    refused |= {f"{prefix}ANY" for prefix, _ in families}
    assert refused - set(re.findall(r"(\w+) = ", "\n".join(STATEMENTS).upper())) == set()


def test_each_exception_from_a_family_is_named() -> None:
    assert {name for name in global_variables.ALLOWED if name.lower() not in PAGE} == set()


def test_each_refused_statement_and_engine_is_named() -> None:
    for words, _ in refusals.REFUSED_STATEMENTS:
        assert any(tuple(sql.split()[: len(words)]) == words for sql in STATEMENTS), words
    assert set(re.findall(r"ENGINE=(\w+)", "\n".join(STATEMENTS))) == table_engines.REMOTE_ENGINES


def test_page_and_code_have_the_same_messages() -> None:
    reasons = {refusal.reason for refusal in defined_refusals()}
    for reason in reasons:
        assert any(re.search(why, reason) for _, why in (*ALWAYS, *SOMETIMES)), reason
    for _, why in SOMETIMES:
        assert any(re.search(why, reason) for reason in reasons), why
