"""A remote is a directory or an rclone path, whose files `rclone` lists, copies and deletes. Calls block."""

import os
import re
import secrets
import subprocess
import tempfile
import time
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from wolfscale.backup.errors import StoreFailed
from wolfscale.host.children import die_with_parent
from wolfscale.host.durability import sync_directory, sync_file

DEFAULT_CONFIG: Final = Path("/etc/wolfscale/rclone.conf")
_OPTIONS: Final = (
    *("--quiet", "--ask-password=false"),
    # rclone's own defaults would take minutes to report a store that is down.
    *("--contimeout=20s", "--timeout=60s", "--retries=1", "--low-level-retries=3"),
)
_CALL_SECONDS: Final = 1800.0
_SLOWEST_BYTES_PER_SECOND: Final = 64 << 10
"""A call is ended after its base time and its transfer at this rate; rclone has no timeout for mounts."""
_POLL_SECONDS: Final = 0.2
_STOP_SECONDS: Final = 3.0
_WORKING_DIRECTORY: Final = "/proc/self/cwd"
"""rclone runs in a target that is a directory, and cannot create this name for it."""
_NOT_FOUND: Final = 3
"""This exit code of rclone says that a directory does not exist."""
_WITHOUT_BUCKET_CHECK: Final = dict.fromkeys(
    ("RCLONE_S3_NO_CHECK_BUCKET", "RCLONE_GCS_NO_CHECK_BUCKET", "RCLONE_AZUREBLOB_NO_CHECK_CONTAINER"), "true"
)
"""Otherwise rclone tries to create the bucket before each upload, which a key for one bucket may not."""
_NO_BUCKET = re.compile(r"NoSuchBucket|bucket does not exist|ContainerNotFound")
_LOG_PREFIX = re.compile(r"^[\d/]+ [\d:]+ (?:[A-Z]+ ?: )?", re.MULTILINE)
_REASON_CHARACTERS: Final = 400


@dataclass(frozen=True, slots=True, kw_only=True)
class Remote:
    """A remote names a place for files.

    Attributes:
        target: an absolute directory, which must exist, or rclone's `remote:path`.
        below: the names that lead from there to the place.
        config: rclone's configuration; None for `DEFAULT_CONFIG` or, without that file, rclone's own.
        poll: called often while rclone runs; an exception from it ends the call.
    """

    target: str
    below: tuple[str, ...] = ()
    config: Path | None = None
    poll: Callable[[], None] = lambda: None

    @property
    def path(self) -> str:
        """Return the place as rclone names it."""
        separator = "/" if self.below and not self.target.endswith((":", "/")) else ""
        return f"{self.target}{separator}{'/'.join(self.below)}"

    @property
    def is_directory(self) -> bool:
        """Return whether the remote is a directory of this machine."""
        return self.target.startswith("/")

    def within(self, name: str) -> Remote:
        """Return the remote for a subdirectory or a file."""
        return replace(self, below=(*self.below, name))

    def names(self) -> list[str]:
        """Return the entries of the remote itself; those of directories end with a slash.

        Raises:
            StoreFailed: rclone failed.
        """
        return self._run("lsf", self.path, may_be_missing=True).split("\n")[:-1]

    def sizes(self, without: str = "") -> dict[str, int]:
        """Return the size of each file at any depth, by its path within the remote, except in one directory.

        Raises:
            StoreFailed: rclone failed.
        """
        options = ["--recursive", "--files-only", "--format=sp", "--separator= "]
        if without:
            options.append(f"--exclude=/{without}/**")
        lines = self._run("lsf", *options, self.path, may_be_missing=True).split("\n")[:-1]
        return {name: int(size) for size, _, name in (line.partition(" ") for line in lines) if name}

    def text(self) -> str:
        """Return the contents of all files of the remote, joined.

        Raises:
            StoreFailed: rclone failed.
        """
        return self._run("cat", self.path, may_be_missing=True)

    def put(self, file: Path, name: str) -> None:
        """Copy a file to the remote, where it is durable on return. A failure may leave a part of it.

        Raises:
            StoreFailed: rclone failed.
            OSError: the file is missing, or its copy in a directory cannot be synced.
        """
        copy = self.within(name).path
        # rclone would make the target again, on the machine's own disk, if its mount went away meanwhile.
        place = replace(self, target=_WORKING_DIRECTORY).within(name).path if self.is_directory else copy
        upload = partial(self._run, "copyto", "--no-check-dest", str(file), place, size=file.stat().st_size)
        try:
            upload(variables=_WITHOUT_BUCKET_CHECK)
        except StoreFailed as error:
            if not _NO_BUCKET.search(str(error)):
                raise
            upload()
        if self.is_directory:
            with open(copy, "r+b") as written:
                sync_file(written.fileno())
            for directory in Path(copy).parents[: name.count("/") + 2]:
                sync_directory(directory)

    def put_bytes(self, data: bytes, name: str, scratch: Path | None = None) -> None:
        """Upload a small file, which waits in a scratch directory meanwhile; see `put`."""
        # A NamedTemporaryFile that cannot be written stays until it is collected, and may log a traceback.
        with tempfile.TemporaryDirectory(dir=scratch, ignore_cleanup_errors=True) as place:
            file = Path(place, "upload")
            file.write_bytes(data)
            self.put(file, name)

    def try_out(self) -> str:
        """Write a file and read it back; return why it cannot be deleted, or else an empty string.

        Raises:
            StoreFailed, OSError: the remote cannot be listed, written or read.
        """
        name, text = f"write-test-{secrets.token_hex(4)}", "wolfscale validate has written this file.\n"
        self.names()
        self.put_bytes(text.encode(), name)
        if self.within(name).text() != text:
            raise StoreFailed(f"{self.within(name).path} does not hold what was written to it")
        try:
            self.delete([name])
        except StoreFailed as error:
            return str(error)
        return ""

    def get(self, names: Collection[str], directory: Path, *, size: int) -> None:
        """Copy files of this total size into a directory, under their paths within the remote.

        Raises:
            StoreFailed: rclone failed, or a file does not exist.
        """
        options = ("--no-traverse", "--transfers=16", "--retries=10", "--retries-sleep=5s")
        self._run("copy", *options, self.path, str(directory), names=names, size=size)
        if missing := next((name for name in names if not (directory / name).exists()), None):
            raise StoreFailed(f"{self.within(missing).path} is gone: it may just have expired")

    def delete(self, names: Collection[str]) -> None:
        """Delete files of the remote.

        Raises:
            StoreFailed: rclone failed.
        """
        if names:
            self._run("delete", "--no-traverse", self.path, names=names)

    def _run(
        self,
        *arguments: str,
        names: Collection[str] = (),
        size: int = 0,
        may_be_missing: bool = False,
        variables: Mapping[str, str] | None = None,
    ) -> str:
        self._require_target()
        command = ["rclone", *_OPTIONS, *self._config_option(), *arguments]
        deadline = time.monotonic() + _CALL_SECONDS + size / _SLOWEST_BYTES_PER_SECOND
        with tempfile.TemporaryFile() as listed:
            if names:
                command.append("--files-from-raw=-")
                listed.write("".join(f"{name}\n" for name in names).encode())
                listed.seek(0)
            try:
                process = subprocess.Popen(
                    command,
                    stdin=listed,
                    stdout=subprocess.PIPE,
                    stderr=subprocess.PIPE,
                    cwd=self.target if self.is_directory else "/",
                    env={**(variables or {}), **os.environ},
                    umask=0o077,  # the files hold all data and password hashes
                    preexec_fn=die_with_parent(os.getpid()),  # noqa: PLW1509 - it takes no lock
                )
            except FileNotFoundError:
                self._require_target()
                raise StoreFailed("rclone is not installed: `apt-get install rclone`") from None
        output, words = self._wait(process, deadline)
        self._require_target()
        words = words.replace(_WORKING_DIRECTORY.encode(), os.fsencode(self.target))
        if process.returncode == _NOT_FOUND and may_be_missing:
            return ""
        if process.returncode:
            raise StoreFailed(f"{self.path}: {_reason(words) or f'rclone ended with {process.returncode}'}")
        return output.decode(errors="replace")

    def _require_target(self) -> None:
        """Keep a mount that is missing from being taken for an empty store."""
        if self.is_directory and not os.access(f"{self.target}/", os.X_OK, effective_ids=True):
            raise StoreFailed(f"the directory {self.target} does not exist, or this user may not see it")

    def _wait(self, process: subprocess.Popen[bytes], deadline: float) -> tuple[bytes, bytes]:
        try:
            while time.monotonic() < deadline:
                try:
                    return process.communicate(timeout=_POLL_SECONDS)
                except subprocess.TimeoutExpired:
                    self.poll()
            raise StoreFailed(f"{self.path} does not respond")
        except BaseException:
            # On SIGTERM rclone aborts a multipart upload, whose parts the store would keep.
            process.terminate()
            try:
                process.communicate(timeout=_STOP_SECONDS)
            except subprocess.TimeoutExpired:
                process.kill()
                process.communicate()
            raise

    def _config_option(self) -> list[str]:
        if self.is_directory:
            return [f"--config={os.devnull}"]
        if self.config is None and ("RCLONE_CONFIG" in os.environ or not os.path.exists(DEFAULT_CONFIG)):
            return []
        config = self.config or DEFAULT_CONFIG
        # rclone would take a missing file for an empty one.
        if not os.access(config, os.R_OK):
            raise StoreFailed(
                f"rclone's configuration {config} is missing, or the node's user may not read it"
            )
        # The file can make rclone run commands, and the node's user may create it beside the configuration.
        if os.geteuid() == 0 and (config.lstat().st_uid or config.stat().st_uid):
            raise StoreFailed(f"root does not trust another user's {config}: check it, and `chown root` it")
        return [f"--config={config}"]


def _reason(words: bytes) -> str:
    """Return rclone's last message, which may have several lines, as one line."""
    last = _LOG_PREFIX.split(words.decode(errors="replace"))[-1]
    text = "".join(each if each.isprintable() else "?" for each in " ".join(last.split()))
    if len(text) > _REASON_CHARACTERS:
        return f"{text[: _REASON_CHARACTERS // 2]} ... {text[-_REASON_CHARACTERS // 2 :]}"
    return text
