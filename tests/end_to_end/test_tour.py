"""What a newcomer does first: the demo with its tour, as a process, in the directory that it makes itself."""

import os
import select
import shutil
import subprocess
import sys
import venv
from pathlib import Path

import pytest

from tests.support.paths import ROOT

SILENT_SECONDS = 300
"""Each step of the tour has a shorter timeout of its own. Their sum depends on the machine, and has none."""


def run(*command: str | Path, cwd: Path) -> str:
    output = b""
    with subprocess.Popen(command, cwd=cwd, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        try:
            while select.select([process.stdout], [], [], SILENT_SECONDS)[0]:
                if not (more := process.stdout.read1()):
                    assert process.wait(SILENT_SECONDS) == 0, output.decode()[-6000:]
                    return output.decode()
                output += more
        finally:
            process.kill()
    pytest.fail(f"{command} has printed nothing for {SILENT_SECONDS} s after:\n{output.decode()[-6000:]}")


def installed_from_a_wheel(directory: Path) -> Path:
    """The `wolfscale` command of an environment that has a wheel of it and sees no sources."""
    source, environment = directory / "source", directory / "environment"
    shutil.copytree(ROOT / "src", source / "src", ignore=shutil.ignore_patterns("__pycache__", "*.egg-info"))
    for name in ("pyproject.toml", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, source)
    pip = (sys.executable, "-m", "pip", "--disable-pip-version-check")
    run(*pip, "wheel", "--no-deps", "--no-build-isolation", f"--wheel-dir={directory}", source, cwd=directory)
    shutil.rmtree(source)
    venv.create(environment)
    [wheel] = directory.glob("*.whl")
    python = environment / "bin" / "python"
    run(*pip, f"--python={python}", "install", "--no-deps", "--no-index", wheel, cwd=directory)
    [packages] = environment.glob("lib/*/site-packages")
    # The dependencies are there by their directory alone: a link to the sources beside them is not followed.
    (packages / "dependencies.pth").write_text(str(Path(pytest.__file__).parents[1]))
    return environment / "bin" / "wolfscale"


@pytest.mark.cluster
def test_tour_of_an_installed_wheel_holds_every_step_and_leaves_nothing(tmp_path: Path) -> None:
    command = installed_from_a_wheel(tmp_path)
    # The demo counts up from each base. These are above both `free_ports` and Linux's ephemeral range.
    base = 61_000 + os.getpid() % 400 * 10  # the demo takes no base above 65000
    ports = [f"--mysql-port={base}", f"--http-port={base + 3}", f"--peer-port={base + 6}"]
    before = set(Path("/tmp").glob("wolfscale-demo-*"))
    empty = tmp_path / "empty"
    empty.mkdir()
    assert "Every step held." in run(command, "demo", "--tour", *ports, cwd=empty)
    assert set(Path("/tmp").glob("wolfscale-demo-*")) <= before
    assert not list(empty.iterdir())
