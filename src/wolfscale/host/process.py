"""How many files a process and its children may have open: each connection is one."""

import os
import resource


def allow_open_files(wanted: int) -> int:
    """Raise the limit of this process as far as the system allows without asking; returns what it is then.

    A shell or a container starts programs with 1024, and lets them have more themselves.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        soft = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    return wanted if soft == resource.RLIM_INFINITY else soft


def sees_same_paths(pid: int) -> bool:
    """Whether a process has this one's mounts and root directory; False where that cannot be told."""
    try:
        return all(
            os.path.samestat(os.stat(f"/proc/{pid}/{what}"), os.stat(f"/proc/self/{what}"))
            for what in ("ns/mnt", "root")
        )
    except OSError:
        return False
