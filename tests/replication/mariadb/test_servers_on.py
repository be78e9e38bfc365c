"""Finding the servers on a data directory: by the directory itself, wherever a process sees it."""

import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.requirements import Requirement
from wolfscale.demo.processes import server_processes
from wolfscale.host import children as processes
from wolfscale.host.children import kill_servers_on, servers_on

Start = Callable[..., subprocess.Popen[bytes]]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Starts a program with a server's name, which does nothing; waits until it runs."""
    program = tmp_path / "mariadbd"
    shutil.copy("/bin/sh", program)
    started: list[subprocess.Popen[bytes]] = []

    def work(directory: Path, *before: str) -> subprocess.Popen[bytes]:
        script = f'{"".join(before)} cd "{directory}"; '
        script += f'exec "{program}" -c "echo; read line" --datadir="{directory}"'
        process = subprocess.Popen(
            [*(("unshare", "--mount") if before else ()), "sh", "-c", script],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        started.append(process)
        assert process.stdout is not None
        process.stdout.readline()
        return process

    yield work
    for process in started:
        process.kill()
        process.communicate()


def test_server_is_found_by_its_directory_however_it_is_named(tmp_path: Path, start: Start) -> None:
    data, link, other = tmp_path / "data", tmp_path / "link", tmp_path / "other"
    data.mkdir()
    other.mkdir()
    link.symlink_to(data)
    process = start(data)
    assert servers_on(data) == servers_on(link) == [process.pid]
    moved = data.rename(tmp_path / "moved")
    assert servers_on(moved) == [process.pid]
    assert servers_on(other) == servers_on(tmp_path / "none") == []
    assert kill_servers_on(moved) == [process.pid]
    assert process.wait() < 0


@pytest.mark.faults
@pytest.mark.requires(Requirement.MOUNTS)
def test_server_of_a_container_at_the_same_path_is_left_alone(tmp_path: Path, start: Start) -> None:
    data, of_the_container = tmp_path / "data", tmp_path / "volume"
    data.mkdir()
    of_the_container.mkdir()
    own = start(data)
    others = start(data, f'mount --bind "{of_the_container}" "{data}";')
    assert Path(f"/proc/{others.pid}/cwd").readlink() == data, "the path is the same"
    assert servers_on(data) == [own.pid]
    assert servers_on(of_the_container) == [others.pid]
    assert kill_servers_on(data) == [own.pid]
    assert others.poll() is None


@pytest.mark.faults
@pytest.mark.requires(Requirement.MOUNTS)
def test_server_of_a_container_is_left_alone_where_the_directory_cannot_be_compared(
    tmp_path: Path, start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory, of_the_container = tmp_path / "node", tmp_path / "volume"
    directory.mkdir()
    (of_the_container / "data").mkdir(parents=True)
    data = directory / "data"
    others = start(data, f'mount --bind "{of_the_container}" "{directory}";')
    assert Path(f"/proc/{others.pid}/cwd").readlink() == data, "the path is the same"
    assert servers_on(data) == kill_servers_on(data) == [], "this node has no data yet"
    assert server_processes(directory) == []
    data.mkdir()
    own = start(data)
    assert server_processes(directory) == [own.pid]
    monkeypatch.setattr(processes, "_identity", lambda _: None)
    assert kill_servers_on(data) == [own.pid], "the disk does not say what is there"
    assert others.poll() is None


def test_server_whose_directory_was_removed_is_found(tmp_path: Path, start: Start) -> None:
    data = tmp_path / "data"
    data.mkdir()
    process = start(data)
    data.rmdir()
    assert servers_on(data) == [process.pid]
    data.mkdir()
    assert kill_servers_on(data) == [process.pid]


def test_server_on_a_disk_that_does_not_tell_is_found_by_its_path(
    tmp_path: Path, start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    data, other = tmp_path / "data", tmp_path / "other"
    data.mkdir()
    other.mkdir()
    process = start(data)
    start(other)
    monkeypatch.setattr(processes, "_identity", lambda _: None)
    assert servers_on(data) == [process.pid]
