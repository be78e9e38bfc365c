"""A file beside the configuration records where the disks of a node's directories are mounted.

Without its disk, a directory looks like that of a new node. The node would take its own place in the cluster
as a new member, and clone the data onto the file system below the mount point.
"""

import os
from pathlib import Path

import msgspec

from wolfscale.common import logs
from wolfscale.errors import WolfScaleError
from wolfscale.host.durability import replace_file

log = logs.logger("wolfscale.app.disks")

SUFFIX = ".disks"


class DiskNotMounted(WolfScaleError):
    """A directory is empty, and nothing is mounted where its disk was."""

    def __init__(self, directory: Path, point: str, record: Path) -> None:
        super().__init__(
            f"{directory} is empty or missing, because its disk is not mounted at {point}: mount that disk, "
            f"or a new one in its place. If the data is to be kept without such a disk, remove {record}"
        )


def require_disks(record: Path, *directories: Path) -> None:
    """Check that no directory has lost the disk that it was on at the last start, and record their disks.

    An empty disk at the same mount point passes, since that is how a lost one is replaced.

    Raises:
        DiskNotMounted: a directory is empty, and nothing is mounted where its disk was.
    """
    known = _read(record)
    points = dict(known)
    for directory in directories:
        point = points.pop(str(directory), None)
        if point is not None and not os.path.ismount(os.path.realpath(point)) and _is_empty(directory):
            raise DiskNotMounted(directory, point, record)
        # The record cannot be read without its own disk.
        if (found := _mount_point(directory)) not in {Path("/"), _mount_point(record)}:
            points[str(directory)] = str(found)
    if points != known:
        try:
            replace_file(record, msgspec.json.encode(points) + b"\n", mode=0o644)
        except OSError as error:
            log.info("cannot write the file that records the disks", path=record, reason=error.strerror)


def _read(record: Path) -> dict[str, str]:
    try:
        return msgspec.json.decode(record.read_bytes(), type=dict[str, str])
    except FileNotFoundError:
        return {}
    except (OSError, msgspec.DecodeError) as error:
        log.warning("cannot read the file that records the disks", path=record, reason=str(error))
        return {}


def _mount_point(path: Path) -> Path:
    # `ismount` compares devices, and so ignores the bind mounts by which systemd confines a service.
    path = path.resolve()
    return next(each for each in (path, *path.parents) if os.path.ismount(each))


def _is_empty(directory: Path) -> bool:
    try:
        return not any(directory.iterdir())
    except FileNotFoundError:
        return True
