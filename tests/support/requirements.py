"""What tests require of the machine, which is found out by trying: root in a container may lack any of it."""

import enum
import functools
import os
import subprocess


class Requirement(enum.Enum):
    """A requirement's value is a shell command that succeeds, as root, where it is met."""

    ROOT = "true"
    MOUNTS = "unshare --mount mount -t tmpfs tmpfs /tmp"
    NAMESPACES = "unshare --pid --fork --mount-proc --net --uts --ipc --cgroup ip link set lo up"
    PACKET_FILTERS = """unshare --net sh -ec '
        ip link add bridge0 type bridge; ip link add host1 type veth
        nft "add table bridge t; add chain bridge t c { type filter hook forward priority 0; }"
        nft "add rule bridge t c numgen random mod 2 0 drop"'"""
    OVERLAYS = """unshare --mount sh -ec '
        mount -t tmpfs tmpfs /tmp; cd /tmp; mkdir upper work root
        mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root'"""
    CGROUPS = """unshare --mount sh -ec '
        mount -t cgroup2 cgroup /tmp; rmdir "$(mktemp -d /tmp/wolfscale.XXXXXX)"'"""
    CPU_QUOTAS = """set -e; cd /sys/fs/cgroup
        if test -e cpu/cpu.cfs_quota_us; then cd cpu; else grep -w cpu cgroup.subtree_control; fi
        rmdir "$(mktemp -d wolfscale.XXXXXX)"
        """
    S3_SERVER = "/var/cache/wolfscale-rclone/bin/rclone serve s3 --help"
    SYSTEMD = "/lib/systemd/systemd --version"


@functools.cache
def why_unmet(requirement: Requirement) -> str | None:
    """Return what the machine lacks for a requirement, or None if it lacks nothing."""
    if os.geteuid() != 0:
        return "needs root"
    done = subprocess.run(
        requirement.value, shell=True, check=False, capture_output=True, text=True, stdin=subprocess.DEVNULL
    )
    return f"needs {requirement.name.lower()}: {done.stderr.strip()}" if done.returncode else None
