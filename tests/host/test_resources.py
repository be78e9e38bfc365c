"""The limits of control groups, in files laid out as systemd and container engines have them."""

import os

import pytest

from wolfscale.host.resources import Resources, machine_memory_bytes, own_resources, within_control_groups

MACHINE = Resources(cores=32, memory_mb=262_144)
GIB = 1 << 30
V2 = [("/", "", "cgroup2 cgroup2 rw,nsdelegate")]


def v1(root):
    return [
        (root, "cpuset", "cgroup cgroup rw,cpuset"),
        (root, "cpu,cpuacct", "cgroup cgroup rw,cpu,cpuacct"),
        (root, "memory", "cgroup cgroup rw,memory"),
        ("/", "unified", "cgroup2 cgroup2 rw"),
    ]


CASES = {
    "no control groups": ("", [], {}, (32, 262_144)),
    "no limits": ("0::/a", V2, {"a/cpu.max": "max 100000", "a/memory.max": "max"}, (32, 262_144)),
    "beyond the machine": ("0::/", V2, {"cpu.max": "6400 100", "memory.max": 999 * GIB}, (32, 262_144)),
    "container": ("0::/", V2, {"cpu.max": "150000 100000", "memory.max": 2 * GIB}, (1.5, 2048)),
    "unit in a tighter slice": (
        "0::/db.slice/a:b.service",
        V2,
        {
            "db.slice/cpu.max": "400000 100000",
            "db.slice/memory.high": 6 * GIB,
            "db.slice/a:b.service/cpu.max": "800000 100000",
            "db.slice/a:b.service/memory.max": 8 * GIB,
            "other.slice/memory.max": GIB,
        },
        (4, 6144),
    ),
    "outside the namespace": ("0::/../other", V2, {"memory.max": GIB}, (32, 262_144)),
    "version 1 on the machine": (
        "5:cpuset:/\n4:memory:/a/b\n3:cpu,cpuacct:/c/d\n0::/a/b",
        v1("/"),
        {
            "cpu,cpuacct/c/cpu.cfs_quota_us": 100_000,
            "cpu,cpuacct/c/cpu.cfs_period_us": 50_000,
            "cpu,cpuacct/c/d/cpu.cfs_quota_us": -1,
            "cpu,cpuacct/c/d/cpu.cfs_period_us": 100_000,
            "memory/a/memory.limit_in_bytes": 4 * GIB,
            "memory/a/b/memory.limit_in_bytes": 9223372036854771712,
        },
        (2, 4096),
    ),
    "version 1 in a container below a hidden limit": (
        "4:memory:/pod/c\n3:cpu,cpuacct:/pod/c",
        v1("/pod/c"),
        {
            "cpu,cpuacct/cpu.cfs_quota_us": 50_000,
            "cpu,cpuacct/cpu.cfs_period_us": 100_000,
            "memory/memory.limit_in_bytes": 4 * GIB,
            "memory/memory.stat": f"rss 1\nhierarchical_memory_limit {3 * GIB}\nhierarchical_memsw_limit 1",
        },
        (0.5, 3072),
    ),
}


@pytest.mark.parametrize(("groups", "mounts", "files", "expected"), CASES.values(), ids=CASES)
def test_resources_are_the_tightest_limits_of_the_group_and_its_ancestors(
    tmp_path, groups, mounts, files, expected
):
    top = tmp_path / "c group"
    for name, text in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_text(f"{text}\n")
    lines = ["22 1 8:1 / / rw - ext4 /dev/sda1 rw"]
    for root, name, kind in mounts:
        directory = str(top / name).replace(" ", r"\040")
        lines.append(f"36 22 0:32 {root} {directory} rw,nosuid shared:9 - {kind}")
    (tmp_path / "mountinfo").write_text("\n".join(lines) + "\n")
    (tmp_path / "cgroup").write_text(groups)
    found = within_control_groups(MACHINE, tmp_path)
    assert (found.cores, found.memory_mb) == expected


@pytest.mark.parametrize(
    ("text", "limit"),
    [
        ("MemTotal:         262144 kB\nMemFree:            1024 kB\n", GIB // 4),
        (f"MemTotal: {1 << 50} kB\n", None),
        ("MemTotal:              0 kB\n", None),
        (None, None),
    ],
)
def test_machine_has_the_memory_that_an_lxc_container_shows_if_that_is_less(tmp_path, text, limit):
    if text is not None:
        (tmp_path / "meminfo").write_text(text)
    host = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    assert machine_memory_bytes(tmp_path / "meminfo") == (limit or host)


def test_own_cores_follow_the_affinity():
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(before)})
    try:
        assert 0 < own_resources().cores <= 1
    finally:
        os.sched_setaffinity(0, before)
