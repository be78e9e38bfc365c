"""Tests of faulty disks are skipped on a machine that cannot mount one."""

import pytest

from tests.support.loop_disk import why_unavailable


@pytest.fixture
def needs_disks(tmp_path):
    if reason := why_unavailable(tmp_path):
        pytest.skip(reason)
