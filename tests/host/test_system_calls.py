"""The system calls work in a Python that was built without them."""

import os
import re
import select
import signal
import subprocess
from pathlib import Path

import pytest

import wolfscale
from wolfscale.errors import WolfScaleError
from wolfscale.host import system_calls
from wolfscale.host.system_calls import memfd_create, pidfd_open, pidfd_send_signal


@pytest.fixture(autouse=True)
def python_without_them(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("os.memfd_create", "os.pidfd_open", "signal.pidfd_send_signal"):
        monkeypatch.delattr(name, raising=False)


def test_memory_file_is_on_no_disk_and_not_inherited() -> None:
    with open(memfd_create("key"), "wb", buffering=0) as file:
        file.write(b"secret")
        path = Path(f"/proc/self/fd/{file.fileno()}")
        assert path.read_bytes() == b"secret"
        assert str(path.readlink()).startswith("/memfd:key")
        assert not os.get_inheritable(file.fileno())


def test_memory_file_with_an_old_c_library_says_what_it_needs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(system_calls, "_libc", object())
    with pytest.raises(WolfScaleError, match="glibc"):
        memfd_create("key")


def test_process_is_killed_and_awaited_by_its_descriptor() -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:
        descriptor = pidfd_open(child.pid)
        pidfd_send_signal(descriptor, signal.SIGKILL)
        poll = select.poll()
        poll.register(descriptor, select.POLLIN)
        assert poll.poll(60_000)
    assert child.returncode == -signal.SIGKILL
    with pytest.raises(ProcessLookupError):
        pidfd_send_signal(descriptor, signal.SIGKILL)
    os.close(descriptor)


def test_no_other_module_takes_them_from_python() -> None:
    use = re.compile(r"(os|signal)\.(memfd|pidfd)_")
    files = Path(wolfscale.__file__).parent.rglob("*.py")
    assert [file.name for file in files if use.search(file.read_text())] == ["system_calls.py"]
