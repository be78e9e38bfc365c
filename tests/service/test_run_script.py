"""run.sh: works from anywhere, hands its arguments on, and says what it lacks."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.support.paths import ROOT
from tests.support.requirements import Requirement


def test_run_from_another_directory_hands_arguments_and_exit_code_on(tmp_path: Path) -> None:
    done = subprocess.run(
        [str(ROOT / "run.sh"), "validate", "--config", "a file.toml"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 2
    assert "there is no configuration a file.toml" in done.stderr


def test_run_through_a_link_finds_its_own_directory(tmp_path: Path) -> None:
    (tmp_path / "wolfscale").symlink_to(ROOT / "run.sh")
    done = subprocess.run(
        [str(tmp_path / "wolfscale"), "--version"], cwd="/", capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith("wolfscale ")
    assert not (tmp_path / ".venv").exists()


def test_environment_that_another_python_made_is_made_anew(tmp_path: Path) -> None:
    """As after an upgrade of the system, which puts a newer Python in the place of the old one."""
    copy_script(tmp_path)
    programs = tmp_path / ".venv" / "bin"
    programs.mkdir(parents=True)
    for name in ("python", "wolfscale"):
        write_script(programs / name, "exit 1")
    python = tmp_path / "python"
    made = f"printf '#!/bin/sh\\necho made anew' >{programs}/wolfscale; ln -sf /bin/true {programs}/pip"
    write_script(python, f'if [ "$1" = -c ]; then echo "$0"; else {made}; fi')
    done = subprocess.run(
        [str(tmp_path / "run.sh"), "--version"],
        env={**os.environ, "PYTHON": str(python)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.stdout == "made anew\n", done.stderr


def test_python_that_is_too_old_is_named_with_the_version_that_is_needed(tmp_path: Path) -> None:
    copy_script(tmp_path)
    (tmp_path / ".python-version").write_text("3.99\n")
    environment = os.environ | {"PYTHON": sys.executable}
    done = subprocess.run([tmp_path / "run.sh"], env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert f"Python 3.99 or later with its module venv is needed, and {sys.executable} is not" in done.stderr
    assert not (tmp_path / ".venv").exists()


def copy_script(directory: Path) -> None:
    (directory / "packaging").mkdir()
    for name in ("run.sh", ".python-version", "packaging/find-python"):
        shutil.copy(ROOT / name, directory / name)


def write_script(path: Path, text: str) -> None:
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


@pytest.mark.requires(Requirement.ROOT)
def test_run_by_a_user_who_may_not_write_here_says_so() -> None:
    become = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
    # Not in pytest's own directory, which other users do not reach.
    with tempfile.TemporaryDirectory(dir="/tmp") as path:
        directory = Path(path)
        directory.chmod(0o755)
        copy_script(directory)
        done = subprocess.run(
            [*become, str(directory / "run.sh"), "--version"],
            env={"PATH": "/usr/bin:/bin", "HOME": "/nonexistent", "PYTHON": os.path.realpath(sys.executable)},
            capture_output=True,
            text=True,
            check=False,
        )
    assert done.returncode == 1
    assert "run.sh: " in done.stderr
    assert "no environment could be made" in done.stderr
