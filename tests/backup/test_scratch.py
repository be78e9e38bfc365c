"""A drill removes what killed drills have left, and leaves room on its disk."""

import shutil

import pytest

from wolfscale.backup.drill.scratch import PREFIX, require_room, scratch_in


def test_drill_removes_the_copy_of_a_killed_one_and_nothing_else(tmp_path):
    for name in (f"{PREFIX}killed", "other"):
        (tmp_path / name / "mysql").mkdir(parents=True)
    (tmp_path / f"{PREFIX}link").symlink_to("other")
    with scratch_in(tmp_path) as running:
        (running / "mysql").mkdir()
        with scratch_in(tmp_path):
            assert (running / "mysql").exists()
    assert sorted(path.name for path in tmp_path.iterdir()) == ["other", f"{PREFIX}link"]
    assert (tmp_path / "other" / "mysql").exists()


def test_copy_that_would_take_the_last_of_the_disk_is_refused(tmp_path):
    with pytest.raises(OSError, match=r"needs \d+ MiB more, or another --directory"):
        require_room(tmp_path, shutil.disk_usage(tmp_path).free)
