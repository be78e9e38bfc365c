"""These functions raise the limit on open files, and compare two processes' views of the file system."""

import os
import resource


def allow_open_files(wanted: int) -> int:
    """Raise the soft limit on open files towards `wanted`, within the hard limit, and return the new limit.

    Each connection needs a descriptor. A shell or a container starts programs with a limit of 1024, and lets
    them raise it themselves. Child processes inherit the limit.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        soft = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    return wanted if soft == resource.RLIM_INFINITY else soft


def sees_same_paths(pid: int) -> bool:
    """Return whether a process has this process's mounts and root directory; False if that is unknown."""
    try:
        return all(
            os.path.samestat(os.stat(f"/proc/{pid}/{what}"), os.stat(f"/proc/self/{what}"))
            for what in ("ns/mnt", "root")
        )
    except OSError:
        return False
