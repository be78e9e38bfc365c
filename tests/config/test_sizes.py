"""What "auto" stands for on machines of several sizes."""

from pathlib import Path

import pytest

from wolfscale.config import parse
from wolfscale.config.sizes import sizes_of
from wolfscale.host.resources import Resources

WORKERS = '\n[proxy]\nworkers = "auto"'
POOL = '\n[database]\nbuffer_pool_mb = "auto"'


def sizes(keys, cores, memory_mb):
    config = parse(f'[node]\nid = "a"\n{keys}\n', path=Path("x"), environment={})
    found = sizes_of(config, Resources(cores=cores, memory_mb=memory_mb))
    return found.workers, found.buffer_pool_mb


@pytest.mark.parametrize(
    ("cores", "memory_mb", "expected"),
    [
        (0.5, 256, (1, 128)),
        (1, 1536, (1, 640)),
        (4, 8192, (2, 5504)),
        (8, 65_536, (4, 48_384)),
        (32, 2048, (2, 896)),
        (32, 262_144, (16, 194_688)),
        (192, 262_144, (16, 194_688)),
    ],
)
def test_auto_grows_with_the_machine(cores, memory_mb, expected):
    assert sizes(POOL + WORKERS, cores, memory_mb) == expected


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ("", (1, 128)),
        ("memory_mb = 512\n[proxy]\nworkers = 40\n[database]\nbuffer_pool_mb = 1000", (40, 1000)),
        ("cores = 4\nmemory_mb = 8192" + POOL + WORKERS, (2, 5504)),
        ("cores = 99\nmemory_mb = 999999" + POOL + WORKERS, (4, 48_384)),
        (POOL + "\n[proxy]\nworkers = 20", (20, 46_848)),
        (POOL + WORKERS + "\nenabled = false", (4, 48_384)),
        (POOL + WORKERS + "\nenabled = false\n[api]\nserve_data = false", (0, 48_768)),
        (WORKERS + '\n[database]\nhost = "127.0.0.1"\npassword = "x"', (4, 0)),
        ("witness = true" + WORKERS, (0, 0)),
    ],
)
def test_sizes_follow_the_other_keys(keys, expected):
    assert sizes(keys, 8, 65_536) == expected
