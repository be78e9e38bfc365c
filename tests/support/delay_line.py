"""This program joins two new tap devices, and delays each frame between them; the kernel may lack netem.

Its arguments are the devices' names and the delay in seconds. It ends when its standard input does.
"""

import contextlib
import fcntl
import os
import select
import struct
import sys
import time
from collections import deque

_TUNSETIFF = 0x400454CA
_TAP_WITHOUT_HEADER = 0x0002 | 0x1000
_FRAME_BYTES = 1 << 16


def main() -> None:
    """Carry frames until the standard input ends."""
    one, other, delay = _tap(sys.argv[1]), _tap(sys.argv[2]), float(sys.argv[3])
    across = {one: other, other: one}
    frames: deque[tuple[float, int, bytes]] = deque()
    print("ready", flush=True)
    while True:
        timeout = max(0, frames[0][0] - time.monotonic()) if frames else None
        for source in select.select([0, *across], [], [], timeout)[0]:
            if source == 0:
                return
            frames.append((time.monotonic() + delay, across[source], os.read(source, _FRAME_BYTES)))
        while frames and frames[0][0] <= time.monotonic():
            _, target, frame = frames.popleft()
            with contextlib.suppress(OSError):  # the device is not up yet
                os.write(target, frame)


def _tap(name: str) -> int:
    descriptor = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(descriptor, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _TAP_WITHOUT_HEADER))
    return descriptor


if __name__ == "__main__":
    main()
