"""The uploader's spool keeps nothing of an upload that has failed."""

import resource

import pytest

from wolfscale.backup.store.rclone import Remote


def test_small_file_that_cannot_be_written_is_removed_at_once(tmp_path):
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))
    try:
        with pytest.raises(OSError, match="File too large") as failure:
            Remote(target="/absent").put_bytes(b"{}", "manifest", tmp_path)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    # The traceback keeps the call's objects from being collected.
    assert not list(tmp_path.iterdir()), failure
