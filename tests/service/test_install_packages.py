"""On a system without apt, docker/install-packages names the programs that are missing."""

import shutil
import subprocess
from pathlib import Path

from tests.support.paths import ROOT

MARIADB = ("mariadbd", "mariadb-install-db", "mariadb", "mariadb-backup", "mbstream")


def without_apt(
    directory: Path, programs: tuple[str, ...], *packages: str
) -> subprocess.CompletedProcess[str]:
    """Run the script with a PATH that has only these programs."""
    for name in programs:
        (directory / name).touch(mode=0o755)
    command = [str(shutil.which("bash")), str(ROOT / "docker/install-packages"), *packages]
    return subprocess.run(command, env={"PATH": str(directory)}, capture_output=True, text=True, check=False)


def test_demo_needs_only_the_programs_of_mariadb(tmp_path: Path) -> None:
    done = without_apt(tmp_path, MARIADB)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


def test_missing_programs_are_named_and_not_debians_packages(tmp_path: Path) -> None:
    done = without_apt(tmp_path, (*MARIADB[:3], "ip", "mkfs.ext4"), "e2fsprogs", "fonts-inter", "strace")
    assert done.returncode == 1
    assert done.stderr.splitlines()[0] == "These programs are missing: mariadb-backup mbstream rclone strace"
