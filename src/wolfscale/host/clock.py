"""Read leases are timed by a clock that all processes of a machine share."""

from functools import partial
from time import clock_gettime

from wolfscale.host.system_calls import CLOCK_BOOTTIME

boot_seconds = partial(clock_gettime, CLOCK_BOOTTIME)
"""This function returns the seconds since boot. Unlike `time.monotonic` it counts a suspension."""
