"""The system calls and constants work in a Python that was built without them."""

import ast
import importlib
import os
import re
import runpy
import select
import signal
import subprocess
import sys
from pathlib import Path

import pytest

import wolfscale
from wolfscale.errors import WolfScaleError
from wolfscale.host import system_calls
from wolfscale.host.system_calls import memfd_create, pidfd_open, pidfd_send_signal

# A Python that was built with old headers of Linux may lack these names, as conda-forge's do.
OPTIONAL = {
    "fcntl": r"F_(\w+_SEALS|[GS]ETPIPE_SZ|OFD_\w+|SEAL_\w+)",
    "mmap": r"MADV_(FREE|HUGEPAGE|NOHUGEPAGE)",
    "os": r"(GRND|MFD|RWF)_\w+|O_PATH|O_TMPFILE|P_PIDFD|SEEK_DATA|SEEK_HOLE"
    r"|copy_file_range|getrandom|memfd_create|pidfd_open",
    "resource": r"RLIMIT_RTTIME|prlimit",
    "select": r"EPOLLEXCLUSIVE",
    "signal": r"pidfd_send_signal",
    "socket": r"AF_(ALG|VSOCK)|IPPROTO_MPTCP|IPV6_(DONTFRAG|PATHMTU|RECVPATHMTU)|IP_BIND_ADDRESS_NO_PORT"
    r"|MSG_FASTOPEN|SO_(INCOMING_CPU|PEERCRED)|TCP_(FASTOPEN|NOTSENT_LOWAT|USER_TIMEOUT)",
    "time": r"CLOCK_(BOOTTIME|TAI)",
}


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


def optional_names(source: str) -> set[str]:
    """Return the names of `OPTIONAL` that a module's source takes from Python."""
    taken = set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.ImportFrom):
            taken |= {(node.module or "", each.name) for each in node.names}
        elif isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name | ast.Attribute):
            taken.add((ast.unparse(node.value), node.attr))
    # trio.socket has the constants that socket has.
    return {
        name for module, name in taken if re.fullmatch(OPTIONAL.get(module.removeprefix("trio."), ""), name)
    }


def test_search_finds_each_way_to_take_an_optional_name() -> None:
    source = "from time import CLOCK_TAI, time\nos.getrandom(os.O_RDWR, trio.socket.TCP_FASTOPEN, own.O_PATH)"
    assert optional_names(source) == {"CLOCK_TAI", "getrandom", "TCP_FASTOPEN"}


def test_no_other_module_takes_an_optional_name_from_python() -> None:
    files = set(Path(wolfscale.__file__).parent.rglob("*.py")) - {Path(system_calls.__file__)}
    any_name = re.compile("|".join(OPTIONAL.values()))
    sources = {file: text for file in files if any_name.search(text := file.read_text())}
    assert {file: names for file, text in sources.items() if (names := optional_names(text))} == {}


def test_constants_are_pythons_own_in_a_python_without_them(monkeypatch: pytest.MonkeyPatch) -> None:
    own = {}
    for module, pattern in OPTIONAL.items():
        for name in filter(re.compile(pattern).fullmatch, dir(importlib.import_module(module))):
            own[name] = getattr(sys.modules[module], name)
            monkeypatch.delattr(f"{module}.{name}")
    without = runpy.run_path(system_calls.__file__)
    constants = [name for name in without if name.isupper() and not name.startswith("_")]
    assert "TCP_NOTSENT_LOWAT" in constants
    assert [name for name in constants if without[name] != own.get(name, without[name])] == []
