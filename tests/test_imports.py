"""Who may import whom, as a test: the contracts stand in pyproject.toml."""

import ast
import re
import subprocess
import sys

import pytest

from tests.support.paths import ROOT

LIGHT_MODULES = ("wolfscale.config", "wolfscale.common.logs", "wolfscale.api.client", "wolfscale.cli")
HEAVY = ("fastapi", "hypercorn", "sqlglot", "rich")
SUSPECT = re.compile(r"^\s*(?:from|import)\s(?:[^(\n]*\([^)]*?|.*)\btest_", re.MULTILINE)
"""Only a file that matches is parsed, since parsing all takes seconds."""


def test_import_contracts_hold() -> None:
    # In a process of its own: it configures logging, which disables every logger that there is.
    program = "from importlinter.cli import lint_imports_command; lint_imports_command()"
    command = [sys.executable, "-c", program, "--no-cache"]
    response = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert response.returncode == 0, response.stdout + response.stderr


def imported_test_modules(source: str) -> list[str]:
    """Return the names that a module imports from or as a `test_*` module."""
    names = []
    for node in ast.walk(ast.parse(source)) if SUSPECT.search(source) else ():
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            names += [f"{node.module or ''}.{alias.name}" for alias in node.names]
    return [name for name in names if ".test_" in f".{name}"]


def test_no_file_imports_a_test_module() -> None:
    """What tests share belongs in a module without tests, so that each test file can change alone."""
    sources = {path: path.read_text() for top in ("tests", "bench") for path in (ROOT / top).rglob("*.py")}
    found = [
        f"{path.relative_to(ROOT)} imports {name}"
        for path, source in sources.items()
        for name in imported_test_modules(source)
    ]
    assert not found, "\n".join(found)


@pytest.mark.parametrize(
    ("source", "is_found"),
    [
        ("from tests.api.test_findings import ROWS", True),
        ("from tests.api import (\n    situations,\n    test_findings,\n)", True),
        ("import tests.api.test_findings as findings", True),
        ("def f():\n    from .test_findings import ROWS", True),
        ("from tests.support.cluster.under_test import latest_leader", False),
        ("import pytest\n\n\ndef test_it(): ...", False),
    ],
)
def test_import_of_a_test_module_is_found_in_each_form(source: str, is_found: bool) -> None:
    assert bool(imported_test_modules(source)) is is_found


@pytest.mark.parametrize("module", LIGHT_MODULES)
def test_light_module_imports_nothing_heavy(module: str) -> None:
    program = f"import {module}, sys; print([name for name in {HEAVY!r} if name in sys.modules])"
    response = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert response.stdout.strip() == "[]"


def test_node_imports_neither_parser_nor_mimic() -> None:
    """They cost some 40 MiB each, and belong to the proxy's workers."""
    names = ("sqlglot", "mysql_mimic")
    program = f"import wolfscale.app.member, sys; print([name for name in {names!r} if name in sys.modules])"
    response = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert response.stdout.strip() == "[]"


def test_worker_starts_without_mimic() -> None:
    program = "import wolfscale.app.proxies.worker, sys; print('mysql_mimic' in sys.modules)"
    response = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert response.stdout.strip() == "False"
