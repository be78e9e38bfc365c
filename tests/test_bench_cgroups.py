"""The benchmarks write the files of either version of cgroups, here in a tree of plain directories."""

import shutil
from pathlib import Path

import pytest

from bench import cgroups


@pytest.fixture(autouse=True)
def removable_with_files(monkeypatch: pytest.MonkeyPatch) -> None:
    """The kernel removes a group's files with its directory."""
    monkeypatch.setattr(Path, "rmdir", shutil.rmtree)


def mounted(root: Path, controllers: str, *version_1: str) -> Path:
    (root / "cgroup.controllers").write_text(controllers)
    lines = [f"cgroup2 {root} cgroup2 rw,nosuid 0 0"]
    lines += (f"cgroup {root / each} cgroup rw,{each} 0 0" for each in version_1)
    (root / "mounts").write_text("\n".join(lines))
    return root / "mounts"


def version_2(root: Path, enabled: str) -> cgroups.Hierarchy:
    (root / "cgroup.subtree_control").write_text(enabled)
    return cgroups.find_hierarchy(mounted(root, "cpuset cpu memory"))


def files(path: Path) -> dict[str, str]:
    return {each.name: each.read_text() for each in path.iterdir()}


def test_group_with_both_versions_mounted_is_made_where_the_controller_is(tmp_path: Path) -> None:
    (tmp_path / "cpu,cpuacct").mkdir()
    hierarchy = cgroups.find_hierarchy(mounted(tmp_path, "hugetlb", "cpuset", "cpu,cpuacct"))
    with cgroups.group(hierarchy, 0.48) as path:
        cgroups.join(path, [7])
        assert path.parent.name == "cpu,cpuacct"
        assert files(path) == {"cpu.cfs_period_us": "5000", "cpu.cfs_quota_us": "2400", "cgroup.procs": "7"}
    assert not path.exists()


def test_group_of_version_2_has_its_quota_and_leaves_the_root_as_it_was(tmp_path: Path) -> None:
    with cgroups.group(version_2(tmp_path, "cpu memory"), 0.48) as path:
        assert files(path) == {"cpu.max": "2400 5000"}
    assert (tmp_path / "cgroup.subtree_control").read_text() == "cpu memory"


def test_controller_that_was_off_is_off_again_after_an_interruption(tmp_path: Path) -> None:
    controls, seen = tmp_path / "cgroup.subtree_control", []

    def interrupted() -> None:
        with cgroups.group(version_2(tmp_path, "cpuset memory"), 0.48):
            seen.append(controls.read_text())
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        interrupted()
    assert [*seen, controls.read_text()] == ["+cpu", "-cpu"]
    assert not list(tmp_path.glob("wolfscale-bench-*"))


def test_group_without_a_share_has_no_quota(tmp_path: Path) -> None:
    with cgroups.group(version_2(tmp_path, "cpu"), 0) as path:
        assert files(path) == {}


def test_host_without_the_controller_is_refused(tmp_path: Path) -> None:
    with pytest.raises(cgroups.NoQuotaError, match="cpu controller"):
        cgroups.find_hierarchy(mounted(tmp_path, "cpuset memory", "cpuacct"))


def test_hierarchy_that_takes_no_group_is_refused_with_the_next_step(tmp_path: Path) -> None:
    hierarchy = cgroups.Hierarchy(root=tmp_path / "missing", is_version_2=False)
    with pytest.raises(cgroups.NoQuotaError, match="as root"), cgroups.group(hierarchy, 0.48):
        pass
