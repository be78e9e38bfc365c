"""Most of a short command's time goes to imports, so each loads only what it uses."""

import subprocess
import sys

import pytest

SERVING = {"fastapi", "starlette", "hypercorn", "sqlglot", "botocore", "wolfscale.proxy", "wolfscale.app"}
OF_A_NODE = SERVING | {"cryptography", "wolfscale.node", "wolfscale.replication"}


def imported_by(*arguments: str) -> set[str]:
    code = "import sys\nfrom wolfscale.cli import main\ntry: main()\nfinally: print('\\n', *sys.modules)"
    done = subprocess.run(
        [sys.executable, "-c", code, *arguments], capture_output=True, text=True, check=False
    )
    assert "Traceback" not in done.stderr
    return set(done.stdout.splitlines()[-1].split())


@pytest.mark.parametrize(
    ("arguments", "unwanted", "most"),
    [
        (["--help"], OF_A_NODE | {"trio", "pydantic", "rich"}, 15),
        (["status", "--endpoint", "no-port"], OF_A_NODE | {"trio"}, 70),
        (["history", "--endpoint", "no-port"], OF_A_NODE, 65),
        (["top", "--endpoint", "no-port"], OF_A_NODE, 65),
        # These record themselves in a node's audit trail, through its peer port.
        (["verify", "--endpoint", "no-port"], SERVING, 210),
        (["switch-over", "--endpoint", "no-port"], SERVING, 210),
    ],
)
def test_light_command_imports_little(arguments: list[str], unwanted: set[str], most: int) -> None:
    modules = imported_by(*arguments)
    assert not modules & unwanted
    assert 0 < sum(name.startswith("wolfscale") for name in modules) <= most
